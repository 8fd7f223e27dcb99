//! Replacing the root certificate: with a node or a controller away, and with all of them killed in the middle.

use itest::cluster::Cluster;
use itest::controllers::Controllers;
use itest::host::Lan;
use itest::{processes, programs, wait};

use crate::{SOON, scratch};

/// The root that a node's identity on disk ends with.
fn trusted(root: &std::path::Path, node: &str) -> usize {
    let file = root.join(node).join("data/identity/node.pem");
    let text = std::fs::read_to_string(file).expect("the node has joined");
    text.matches("BEGIN CERTIFICATE").count()
}

#[test]
fn a_new_root_is_followed_by_all_who_are_there_and_by_who_comes_late() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let mut cluster = Cluster::builder(&hosts, dir.path()).loses_nodes().start();
    cluster.ctl(&["service", "create", "--name", "web", "--replicas", "2", "roadstead/hello"]);
    let before = std::fs::read(dir.path().join("c0/admin/root.pem")).expect("the bundle is there");

    // One is away for all of it.
    processes::kill(cluster.nodes[1].pid(), "STOP");
    cluster.wait_for_nodes(1);
    let output = programs::output(&mut cluster.command(&["cluster", "rotate-root"]));
    let said = programs::said(&output);
    assert!(
        output.status.success() && said.contains("have one day to renew their certificates: n1"),
        "{said}"
    );
    let after = std::fs::read(dir.path().join("c0/admin/root.pem")).expect("the bundle is there");
    assert_ne!(before, after);
    // Leaf, new root, and what leads from the old one to it.
    wait::until("the old root is forgotten", SOON, || {
        let count = trusted(dir.path(), "n0");
        if count == 3 { Ok(()) } else { Err(format!("{count} certificates")) }
    });
    processes::kill(cluster.nodes[1].pid(), "CONT");
    cluster.wait_for_nodes(2);
    wait::until("who was away has followed", SOON, || {
        let count = trusted(dir.path(), "n1");
        if count == 3 { Ok(()) } else { Err(format!("{count} certificates")) }
    });

    // Once more, with everything killed as soon as it has begun.
    cluster.ctl(&["cluster", "rotate-root", "--detach"]);
    cluster.nodes[0].kill_agent();
    cluster.controllers.kill(0, "KILL");
    cluster.controllers.restart_and_wait(0);
    cluster.nodes[0].start_agent();
    cluster.wait_for_nodes(2);
    wait::until("the second replacement is complete", SOON, || {
        let counts = ["n0", "n1"].map(|node| trusted(dir.path(), node));
        if counts == [4, 4] { Ok(()) } else { Err(format!("{counts:?}")) }
    });
    // A task of the one that was away may be in the middle of being replaced.
    cluster.wait_for_tasks("web", 2);
}

#[test]
fn a_controller_that_was_down_gets_the_new_root_when_it_is_back_and_the_old_one_waits_for_it() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(3);
    let mut group = Controllers::start(&hosts, dir.path());
    let keys: Vec<_> = (0..3).map(|place| group.data(place).join("ca/root.key")).collect();
    let key = |place: usize| std::fs::read_to_string(&keys[place]).expect("a controller has its keys");
    let all_but = |old: &str, places: &[usize]| {
        wait::until("they keep the key of the new root", SOON, || {
            let mut found: Vec<_> = places.iter().map(|place| key(*place)).collect();
            found.dedup();
            if found.len() == 1 && found[0] != old { Ok(()) } else { Err(format!("{} keys", found.len())) }
        });
    };
    let replace = ["cluster", "rotate-root", "--detach"];
    let old = key(0);
    let away = (group.leader() + 1) % 3;
    let there: Vec<_> = (0..3).filter(|place| *place != away).collect();
    group.kill(away, "KILL");
    group.ctl(&replace);
    all_but(&old, &there);
    let (exit, said) = crate::failure(&group.try_ctl(&replace));
    assert!(said.contains("is already in progress"), "{exit}: {said}");
    assert_eq!(key(away), old);
    group.restart(away);
    all_but(&old, &[0, 1, 2]);

    // Again, which is possible as soon as the old one is retired; and everybody is killed as soon as it has begun.
    let old = key(0);
    wait::until("the old root is retired", SOON, || {
        group.keep_admin();
        let output = group.try_ctl(&replace);
        if output.status.success() { Ok(()) } else { Err(programs::said(&output)) }
    });
    (0..3).for_each(|place| group.kill(place, "KILL"));
    (0..3).for_each(|place| group.restart(place));
    all_but(&old, &[0, 1, 2]);
    wait::until("all of them vote", SOON, || {
        // The copy is of the old root until the founder has followed.
        group.keep_admin();
        let list = group.list()?;
        let votes = |one: &&serde_json::Value| matches!(one["status"].as_str(), Some("leader" | "voter"));
        if list.iter().filter(votes).count() == 3 { Ok(()) } else { Err(format!("{list:?}")) }
    });
}
