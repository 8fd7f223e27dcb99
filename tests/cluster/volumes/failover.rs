//! A copy takes over from a lost node, and the volume has one history.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use itest::{programs, wait};
use serde_json::Value;

use super::{App, TIMEOUT, on_disks, on_nodes, rounds, writer};

const RESTORE: &str =
    "{driver: cluster, driver_opts: {size: 512m, copies: 2, every: 1s, on-loss: restore, lease: 12s}}";

fn ages(row: &Value) -> Vec<Duration> {
    let copies = row["cluster"]["copies"].as_array().into_iter().flatten();
    copies.filter_map(|copy| copy["age_ms"].as_u64()).map(Duration::from_millis).collect()
}

/// Waits until so many copies have all that was written until now, and answers that moment.
pub(super) fn copied(app: &App<'_>, name: &str, count: usize) -> Instant {
    let since = Instant::now();
    // Twice: the controllers hear of the first round before the second begins.
    for _ in 0..2 {
        let began = Instant::now();
        wait::until("the copies are current", TIMEOUT, || {
            let waited = began.elapsed();
            let row = app.volume(name);
            (ages(&row).iter().filter(|age| **age < waited).count() == count)
                .then_some(())
                .ok_or(row.to_string())
        });
    }
    since
}

/// The volume in which a node that is back keeps what it had of a volume.
fn kept(app: &App<'_>, node: usize, name: &str) -> String {
    wait::until("what it wrote is set aside", TIMEOUT, || {
        let listed = programs::output(&mut app.command(&format!("volume ls --quiet --node n{node}")));
        let names = String::from_utf8_lossy(&listed.stdout);
        let kept = names.lines().find(|line| line.starts_with(&format!("{name}.kept-")));
        kept.map(str::to_owned).ok_or_else(|| names.to_string())
    })
}

#[test]
fn a_power_cut_loses_only_what_is_newer_than_the_copy() {
    on_disks(3, |app| {
        let writers = writer::deploy(app, RESTORE, RESTORE);
        let names = ["app_postgres", "app_redis"];
        for round in 0..rounds(2) {
            let since = names.map(|name| copied(app, name, 2));
            let lost = app.holder(names[round % 2]);
            let is_hit = names.map(|name| app.holder(name) == lost);
            app.cluster.nodes[lost].power_off(app.lan);
            for (index, writer) in writers.iter().enumerate() {
                app.wait_for(names[index], "it is elsewhere", |row| {
                    row["node"].as_str().is_some_and(|node| node != format!("n{lost}"))
                });
                writer.verify(app.laptop.host, is_hit[index].then_some(since[index]));
            }
            app.cluster.nodes[lost].power_on(app.lan);
            app.cluster.wait_for_nodes(3);
            // What is kept aside would fill the disks of a long run.
            for (name, _) in names.iter().zip(is_hit).filter(|(_, is_hit)| *is_hit) {
                app.ctl(&format!("volume rm --node n{lost} {}", kept(app, lost, name)));
            }
        }
    });
}

#[test]
fn the_keeper_ends_a_task_whose_agent_is_dead_before_a_copy_takes_over() {
    on_nodes(3, |app| {
        app.deploy(&format!(
            "services: {{db: {{<<: *task, volumes: ['data:/data']}}}}\nvolumes: {{data: {RESTORE}}}"
        ));
        app.sh("app_db.1", "echo copied >/data/file");
        copied(app, "app_data", 2);
        let old = app.holder("app_data");
        let tasks = app.cluster.json(&["service", "ps", "app_db"]);
        let process = format!("/proc/{}", tasks[0]["pid"]);
        app.cluster.nodes[old].kill_agent();
        std::fs::write(format!("{process}/root/dev/null"), "").expect("the task still runs");
        let late = app.cluster.nodes[old].data().join("volumes/all/app_data/mnt/data/late");
        programs::succeed(app.cluster.nodes[old].command("touch").arg(late));
        app.wait_for("app_data", "it has failed over", |row| row["cluster"]["epoch"] == 2);
        assert!(!std::path::Path::new(&process).exists(), "the old task has outlived its lease");
        app.runs_on("app_db");
        assert_eq!(app.sh("app_db.1", "ls /data"), "file\n");

        app.cluster.nodes[old].start_agent();
        let kept = kept(app, old, "app_data");
        let status = app.laptop.wait_for_output("status", &kept);
        assert!(status.contains("lacks what was written in the last"), "{status}");
        app.ctl(&format!("volume prune --all --force --node n{old}"));
        assert_eq!(app.on_volume(&format!("n{old}"), &kept, "ls"), "file\nlate\n");
        copied(app, "app_data", 2);
    });
}

#[test]
fn without_on_loss_a_failover_is_asked_for_and_says_what_it_loses() {
    on_nodes(2, |app| {
        let volume = "{driver: cluster, driver_opts: {size: 256m, copies: 1, every: 1s}}";
        app.deploy(&format!("services: {{db: {{<<: *task, volumes: ['one:/anonymous/a', 'two:/b', /anonymous]}}}}\nvolumes: {{one: {volume}, two: {volume}}}"));
        app.sh("app_db.1", "echo a >/anonymous/a/file; echo b >/b/file; echo c >/anonymous/file");
        let is_blocked =
            |row: &Value| row["cluster"]["problems"].to_string().contains("has data and no copies");
        app.wait_for("app_one", "the anonymous volume is in the way", is_blocked);
        app.sh("app_db.1", "rm /anonymous/file");
        app.wait_for("app_one", "an empty one is not", |row| !is_blocked(row));
        copied(app, "app_two", 1);
        app.refused("volume failover --yes app_one", "is up; move the volume instead");
        let old = app.holder("app_one");
        // As a crash leaves it right after a snapshot has arrived.
        let copy = &app.cluster.nodes[1 - old];
        let script = "cd $0/volumes/all/app_one; touch spool-$(ls mnt/snapshots | tail -n 1)+";
        programs::succeed(copy.command("sh").args(["-ec", script]).arg(copy.data()));
        // Its job stays, bound to the node that is lost next.
        app.ctl("service run --detach app_db busybox sleep 999");
        copied(app, "app_one", 1);
        app.cluster.nodes[old].power_off(app.lan);
        app.cluster.wait_for_nodes(1);
        app.refused("volume failover app_one", "what was written since is lost");
        assert_eq!(app.ctl("volume failover --yes app_one"), "app_one\napp_two\n");
        assert_eq!(app.sh("app_db.1", "cat /anonymous/a/file /b/file"), "a\nb\n");
        app.wait_for("app_one", "a missing copy is told", |row| {
            row["cluster"]["problems"].to_string().contains("0 of 1 copies")
        });
    });
}

#[test]
fn a_failover_has_the_newest_copy_of_a_volume_that_was_mounted_beside_one_with_a_higher_epoch() {
    on_nodes(2, |app| {
        let volume = "{driver: cluster, driver_opts: {size: 256m, copies: 1, every: 1s}}";
        let deploy = |mounts: &str| {
            app.deploy(&format!(
                "services: {{db: {{<<: *task, volumes: [{mounts}]}}}}\nvolumes: {{moved: {volume}, data: {volume}}}"
            ));
        };
        deploy("'moved:/moved'");
        app.ctl(&format!("volume move app_moved --to n{}", 1 - app.holder("app_moved")));

        deploy("'moved:/moved', 'data:/data'");
        app.sh("app_db.1", "echo together >/data/file");
        copied(app, "app_data", 1);
        let epochs = ["app_data", "app_moved"].map(|name| app.volume(name)["cluster"]["epoch"].as_u64());
        assert_eq!(epochs, [Some(1), Some(2)]);

        deploy("'data:/data'");
        app.sh("app_db.1", "echo alone >/data/file");
        copied(app, "app_data", 1);
        let holder = app.holder("app_data");
        app.cluster.nodes[holder].power_off(app.lan);
        app.cluster.wait_for_nodes(1);
        app.ctl("volume failover --yes app_data");
        assert_eq!(app.sh("app_db.1", "cat /data/file"), "alone\n");
    });
}

#[test]
fn a_lease_outlasts_a_restart_of_the_agent_but_not_the_loss_of_the_controllers() {
    on_nodes(2, |app| {
        app.deploy(&format!(
            "
services:
  leased: {{<<: *task, volumes: ['leased:/data']}}
  waiting: {{<<: *task, volumes: ['waiting:/data']}}
volumes: {{leased: {RESTORE}, waiting: {{driver: cluster}}}}"
        ));
        app.sh("app_leased.1", "echo kept >/data/file");
        let process = |app: &App<'_>, service: &str| {
            PathBuf::from(format!("/proc/{}", app.cluster.json(&["service", "ps", service])[0]["pid"]))
        };
        let [leased, waiting] = ["app_leased", "app_waiting"].map(|service| process(app, service));
        let holder = app.holder("app_leased");
        app.cluster.nodes[holder].kill_agent();
        app.cluster.nodes[holder].start_agent();
        // Longer than the lease.
        std::thread::sleep(Duration::from_secs(13));
        assert!(leased.exists(), "the new agent has not renewed the lease");

        app.cluster.controllers.kill(0, "TERM");
        wait::closely("the lease has ended", TIMEOUT, || {
            (!leased.exists()).then_some(()).ok_or_else(String::new)
        });
        assert!(waiting.exists(), "a volume without on-loss needs no controller");
        app.cluster.controllers.restart_and_wait(0);
        wait::until("it runs again", TIMEOUT, || {
            let read = programs::output(&mut app.command("exec app_leased.1 cat /data/file"));
            (read.stdout == b"kept\n").then_some(()).ok_or_else(|| programs::said(&read))
        });
        assert_eq!(app.volume("app_leased")["cluster"]["epoch"], 1);
    });
}

/// A task with several volumes is frozen for each copy.
#[test]
fn exec_works_while_copies_are_taken() {
    on_nodes(2, |app| {
        let volume = "{driver: cluster, driver_opts: {size: 256m, copies: 1, every: 1s}}";
        app.deploy(&format!(
            "services: {{db: {{<<: *task, volumes: ['one:/a', 'two:/b']}}}}\nvolumes: {{one: {volume}, two: {volume}}}"
        ));
        copied(app, "app_one", 1);
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(8) {
            assert_eq!(app.sh("app_db.1", "echo line | tee -a /a/file /b/file"), "line\n");
        }
    });
}
