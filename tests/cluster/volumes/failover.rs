//! A copy takes over from a lost node, and the volume has one history.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use itest::{programs, wait};
use serde_json::Value;

use super::{Site, TIMEOUT, on_disks, on_nodes, rounds, writer};

const RESTORE: &str =
    "{driver: cluster, driver_opts: {size: 512m, copies: 2, every: 1s, on-loss: restore, lease: 12s}}";

fn ages(row: &Value) -> Vec<Duration> {
    let copies = row["cluster"]["copies"].as_array().into_iter().flatten();
    copies.filter_map(|copy| copy["age_ms"].as_u64()).map(Duration::from_millis).collect()
}

/// Waits until so many copies have all that was written until now, and answers that moment.
fn copied(site: &Site<'_>, name: &str, count: usize) -> Instant {
    let since = Instant::now();
    // Twice: the controllers hear of the first round before the second begins.
    for _ in 0..2 {
        let began = Instant::now();
        wait::until("the copies are current", TIMEOUT, || {
            let waited = began.elapsed();
            let row = site.volume(name);
            (ages(&row).iter().filter(|age| **age < waited).count() == count)
                .then_some(())
                .ok_or(row.to_string())
        });
    }
    since
}

/// The volume in which a node that is back keeps what it had of a volume.
fn kept(site: &Site<'_>, node: usize, name: &str) -> String {
    wait::until("what it wrote is set aside", TIMEOUT, || {
        let listed = programs::output(&mut site.command(&format!("volume ls --quiet --node n{node}")));
        let names = String::from_utf8_lossy(&listed.stdout);
        let kept = names.lines().find(|line| line.starts_with(&format!("{name}.kept-")));
        kept.map(str::to_owned).ok_or_else(|| names.to_string())
    })
}

#[test]
fn a_power_cut_loses_only_what_is_newer_than_the_copy() {
    on_disks(3, |site| {
        let writers = writer::deploy(site, RESTORE, RESTORE);
        let names = ["app_postgres", "app_redis"];
        for round in 0..rounds(2) {
            let since = names.map(|name| copied(site, name, 2));
            let lost = site.holder(names[round % 2]);
            let is_hit = names.map(|name| site.holder(name) == lost);
            site.nodes[lost].power_off(site.lan);
            for (index, writer) in writers.iter().enumerate() {
                site.wait_for(names[index], "it is elsewhere", |row| {
                    row["node"].as_str().is_some_and(|node| node != format!("n{lost}"))
                });
                writer.verify(site, is_hit[index].then_some(since[index]));
            }
            site.nodes[lost].power_on(site.lan);
            site.controller.wait_for_nodes(3);
            // What is kept aside would fill the disks of a long run.
            for (name, _) in names.iter().zip(is_hit).filter(|(_, is_hit)| *is_hit) {
                site.ctl(&format!("volume rm --node n{lost} {}", kept(site, lost, name)));
            }
        }
    });
}

#[test]
fn the_keeper_ends_a_task_whose_agent_is_dead_before_a_copy_takes_over() {
    on_nodes(3, |site| {
        site.deploy(&format!(
            "services: {{db: {{<<: *task, volumes: ['data:/data']}}}}\nvolumes: {{data: {RESTORE}}}"
        ));
        site.sh("app_db.1", "echo copied >/data/file");
        copied(site, "app_data", 2);
        let old = site.holder("app_data");
        let tasks = site.controller.json(&["service", "ps", "app_db"]);
        let process = format!("/proc/{}", tasks[0]["pid"]);
        site.nodes[old].kill_agent();
        std::fs::write(format!("{process}/root/dev/null"), "").expect("the task still runs");
        let late = site.nodes[old].data().join("volumes/all/app_data/mnt/data/late");
        programs::succeed(site.nodes[old].command("touch").arg(late));
        site.wait_for("app_data", "it has failed over", |row| row["cluster"]["epoch"] == 2);
        assert!(!std::path::Path::new(&process).exists(), "the old task has outlived its lease");
        site.runs_on("app_db");
        assert_eq!(site.sh("app_db.1", "ls /data"), "file\n");

        site.nodes[old].start_agent();
        let kept = kept(site, old, "app_data");
        assert_eq!(site.on_volume(&format!("n{old}"), &kept, "ls"), "file\nlate\n");
        copied(site, "app_data", 2);
    });
}

#[test]
fn without_on_loss_a_failover_is_asked_for_and_says_what_it_loses() {
    on_nodes(2, |site| {
        let volume = "{driver: cluster, driver_opts: {size: 256m, copies: 1, every: 1s}}";
        site.deploy(&format!("services: {{db: {{<<: *task, volumes: ['one:/anonymous/a', 'two:/b', /anonymous]}}}}\nvolumes: {{one: {volume}, two: {volume}}}"));
        site.sh("app_db.1", "echo a >/anonymous/a/file; echo b >/b/file; echo c >/anonymous/file");
        let is_blocked =
            |row: &Value| row["cluster"]["problems"].to_string().contains("has data and no copies");
        site.wait_for("app_one", "the anonymous volume is in the way", is_blocked);
        site.sh("app_db.1", "rm /anonymous/file");
        site.wait_for("app_one", "an empty one is not", |row| !is_blocked(row));
        copied(site, "app_two", 1);
        site.refused("volume failover --yes app_one", "is up; move the volume instead");
        let old = site.holder("app_one");
        // As a crash leaves it right after a snapshot has arrived.
        let copy = &site.nodes[1 - old];
        let script = "cd $0/volumes/all/app_one; touch spool-$(ls mnt/snapshots | tail -n 1)+";
        programs::succeed(copy.command("sh").args(["-ec", script]).arg(copy.data()));
        copied(site, "app_one", 1);
        site.nodes[old].power_off(site.lan);
        site.controller.wait_for_nodes(1);
        site.refused("volume failover app_one", "what was written since is lost");
        assert_eq!(site.ctl("volume failover --yes app_one"), "app_one\napp_two\n");
        assert_eq!(site.sh("app_db.1", "cat /anonymous/a/file /b/file"), "a\nb\n");
        site.wait_for("app_one", "a missing copy is told", |row| {
            row["cluster"]["problems"].to_string().contains("0 of 1 copies")
        });
    });
}

#[test]
fn a_lease_outlasts_a_restart_of_the_agent_but_not_the_loss_of_the_controllers() {
    on_nodes(2, |site| {
        site.deploy(&format!(
            "
services:
  leased: {{<<: *task, volumes: ['leased:/data']}}
  waiting: {{<<: *task, volumes: ['waiting:/data']}}
volumes: {{leased: {RESTORE}, waiting: {{driver: cluster}}}}"
        ));
        site.sh("app_leased.1", "echo kept >/data/file");
        let process = |site: &Site<'_>, service: &str| {
            PathBuf::from(format!("/proc/{}", site.controller.json(&["service", "ps", service])[0]["pid"]))
        };
        let [leased, waiting] = ["app_leased", "app_waiting"].map(|service| process(site, service));
        let holder = site.holder("app_leased");
        site.nodes[holder].kill_agent();
        site.nodes[holder].start_agent();
        // Longer than the lease.
        std::thread::sleep(Duration::from_secs(13));
        assert!(leased.exists(), "the new agent has not renewed the lease");

        site.controller.stop();
        wait::until("the lease has ended", TIMEOUT, || {
            (!leased.exists()).then_some(()).ok_or_else(String::new)
        });
        assert!(waiting.exists(), "a volume without on-loss needs no controller");
        site.controller.start_again();
        wait::until("it runs again", TIMEOUT, || {
            let read = programs::output(&mut site.command("exec app_leased.1 cat /data/file"));
            (read.stdout == b"kept\n").then_some(()).ok_or_else(|| programs::said(&read))
        });
        assert_eq!(site.volume("app_leased")["cluster"]["epoch"], 1);
    });
}

/// A task with several volumes is frozen for each copy.
#[test]
fn exec_works_while_copies_are_taken() {
    on_nodes(2, |site| {
        let volume = "{driver: cluster, driver_opts: {size: 256m, copies: 1, every: 1s}}";
        site.deploy(&format!(
            "services: {{db: {{<<: *task, volumes: ['one:/a', 'two:/b']}}}}\nvolumes: {{one: {volume}, two: {volume}}}"
        ));
        copied(site, "app_one", 1);
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(8) {
            assert_eq!(site.sh("app_db.1", "echo line | tee -a /a/file /b/file"), "line\n");
        }
    });
}
