//! Acknowledged images outlive their holders.

use std::process::Stdio;
use std::time::Instant;

use itest::cluster::Cluster;
use itest::host::Lan;
use itest::suite;

use super::{Shell, hosts, with_cluster};

/// `make crash` runs all 50.
#[test]
fn no_acknowledged_image_is_lost_when_a_holder_is_killed_during_or_after_its_push() {
    let pushes: u32 =
        if std::env::var("ROADSTEAD_CRASH").is_ok_and(|it| it == "all") { 50 } else { suite::sized(1, 3) };
    with_cluster(3, |shell, cluster| {
        shell.enable("");
        let push = |tag: u32| format!("oras push $R/data:{tag} file{tag}");
        let check =
            |tag: u32| format!("rm -rf got; oras pull $R/data:{tag} -o got; cmp file{tag} got/file{tag}");
        shell.run(&format!("for tag in $(seq 0 {pushes}); do head -c 4M /dev/urandom >file$tag; done"));
        let began = Instant::now();
        shell.run(&push(0));
        let duration = began.elapsed();
        let targets = shell.holders("data");
        let mut repeated = 0;
        for tag in 1..=pushes {
            let victim = targets[tag as usize % 2];
            shell.resolve_to((victim + 1 + tag as usize / 2 % 2) % 3);
            let mut pushing =
                shell.command(&push(tag)).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
            std::thread::sleep(duration * tag / (pushes + 1));
            cluster.nodes[victim].kill_agent();
            cluster.nodes[victim].start_agent();
            let is_acknowledged = pushing.wait().unwrap().success();
            shell.wait_for_router(victim);
            if !is_acknowledged {
                repeated += 1;
                shell.run(&push(tag));
            }

            let victim = shell.holders("data")[tag as usize % 2];
            cluster.nodes[victim].kill_agent();
            shell.resolve_to((victim + 1) % 3);
            shell.run(&check(tag));
            cluster.nodes[victim].start_agent();
            shell.wait_for_router(victim);
        }
        (0..=pushes).for_each(|tag| drop(shell.run(&check(tag))));
        eprintln!("{pushes} pushes, of which {repeated} failed and were repeated; none was lost");
    });
}

#[test]
fn lost_copies_are_replaced_and_a_node_is_emptied_before_it_is_removed() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let (nodes, client) = hosts(&lan, 3);
    let mut cluster = Cluster::builder(&nodes, dir.path()).registry().loses_nodes().start();
    let shell = Shell::new(&client, &nodes, dir.path());
    shell.enable("--copies 1");
    shell.run("image 1 $R/web:1");
    let first = shell.holders("web")[0];
    shell.fails(&format!("ctl node rm --force n{first}"), "no other ready node has 1 of its images");
    shell.run(&format!("ctl node drain n{first}"));
    assert!(shell.holders("web").iter().any(|holder| *holder != first), "the drain has waited");
    shell.run(&format!("ctl node activate n{first}; ctl registry update --copies 2"));
    let copies = "ctl registry ls -o json | jq -c 'map(.copies)'";
    shell.until(copies, "[2]");

    // Both holders go, one after the other.
    let holders = shell.holders("web");
    let last = 3 - holders[0] - holders[1];
    shell.resolve_to(last);
    cluster.nodes[holders[0]].kill_agent();
    shell.until("ctl registry tags web", &format!("n{last}"));
    cluster.nodes[holders[1]].kill_agent();
    shell.until("ctl status", "1 of 2 copies");
    assert_eq!(shell.run("crane export $R/web:1 - | tar -xO version"), "1");
    shell.fails("crane tag $R/web:1 2", "only 1 of 2 copies");

    // One returns without its files, and gets them back.
    shell.run(&format!(
        "rm n{}/data/content/blobs/sha256/$(crane digest $R/web:1 | cut -d : -f 2)",
        holders[0]
    ));
    cluster.nodes[holders[0]].start_agent();
    let file = format!("n{}/data/content/blobs/sha256/$(crane digest $R/web:1 | cut -d : -f 2)", holders[0]);
    shell.until(&format!("cat {file}"), "schemaVersion");
    cluster.nodes[holders[1]].start_agent();
    cluster.wait_for_nodes(3);
    shell.until(copies, "[2]");
}

#[test]
fn a_corrupt_file_is_replaced_from_another_holder_or_by_the_next_push() {
    with_cluster(2, |shell, cluster| {
        shell.enable("");
        shell.run("head -c 1M /dev/urandom >file; oras push $R/data:1 file");
        let stored =
            |node: usize| format!("n{node}/data/content/blobs/sha256/$(sha256sum file | cut -c -64)");
        let corrupt =
            |node| shell.run(&format!("echo bit rot | dd of={} seek=1000 conv=notrunc", stored(node)));
        let mut restart = |node: usize| {
            cluster.nodes[node].kill_agent();
            cluster.nodes[node].start_agent();
            shell.wait_for_router(node);
        };
        let copies = "ctl registry ls -o json | jq -c 'map(.copies)'";

        corrupt(0);
        restart(0);
        shell.until(&format!("cmp file {} && echo equal", stored(0)), "equal");
        shell.until(copies, "[2]");

        corrupt(0);
        corrupt(1);
        restart(0);
        restart(1);
        shell.until(copies, "[0]");
        shell.run("oras push $R/data:1 file");
        shell.run(&format!("cmp file {}; cmp file {}", stored(0), stored(1)));
    });
}
