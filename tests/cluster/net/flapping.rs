//! A host whose cable is in and out every second, while services come and go: afterwards every name is right on every
//! host. Elsewhere names stay wrong for hours after that, until somebody restarts a daemon.
//!
//! `NET_FLAPS=120` has it flap for two minutes; a run of all tests has less time.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use itest::cluster::Cluster;
use itest::ctl::text;
use itest::host::Lan;
use itest::{programs, suite, wait};
use serde_json::Value;

use crate::{SOON, scratch};

/// The addresses that a name has for a task.
fn addresses(cluster: &Cluster<'_>, task: &Value, name: &str) -> Result<BTreeSet<String>, String> {
    let output = cluster.inside(task, &["busybox", "nslookup", "-type=a", name]);
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    // What comes before is the server's own.
    let Some((_, answer)) = said.split_once("\n\n") else { return Err(programs::said(&output)) };
    let addresses = answer.lines().filter_map(|line| line.strip_prefix("Address: "));
    Ok(addresses.map(|text| text.trim().to_owned()).collect())
}

/// Waits until every task of `asking`, which is on each host, knows the tasks of `web` as they are; answers how long that
/// took. A host that was silent for too long has other tasks than before.
#[track_caller]
fn names_are_right(cluster: &Cluster<'_>) -> Duration {
    let begun = Instant::now();
    wait::until("every name is right", SOON, || {
        let real: BTreeSet<String> =
            cluster.running("web").iter().map(|task| text(task, "address")).collect();
        let asking = cluster.running("asking");
        for task in &asking {
            let known = addresses(cluster, task, "tasks.web");
            if known.as_ref() != Ok(&real) {
                return Err(format!("on {}: {known:?}, but there are {real:?}", task["node"]));
            }
        }
        if asking.len() == 3 { Ok(begun.elapsed()) } else { Err(format!("{} tasks ask", asking.len())) }
    })
}

#[test]
fn names_are_right_after_a_host_was_cut_off_again_and_again() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(3);
    let cluster = Cluster::builder(&hosts, dir.path()).registry().loses_nodes().start();
    let image = cluster.image();
    cluster.ctl(&["service", "create", "--name", "asking", "--replicas", "3", &image]);
    cluster.ctl(&["service", "create", "--name", "web", "--replicas", "4", &image]);
    let asking = cluster.running("asking");
    assert_eq!(asking.iter().map(|task| text(task, "node")).collect::<BTreeSet<_>>().len(), 3);
    names_are_right(&cluster);

    let flaps: usize = suite::setting("NET_FLAPS", suite::sized(2, 10));
    for flap in 0..flaps {
        lan.plug(&hosts[2], false);
        // What changes meanwhile is what the host has to learn afterwards.
        let replicas = format!("web={}", 3 + flap % 4);
        cluster.ctl(&["service", "scale", "--detach", &replicas]);
        std::thread::sleep(Duration::from_millis(500));
        lan.plug(&hosts[2], true);
        std::thread::sleep(Duration::from_millis(500));
    }
    // Until then nobody can tell it anything.
    cluster.wait_for_nodes(3);
    let settled = names_are_right(&cluster);
    eprintln!("every name was right {settled:?} after {flaps} flaps");
    cluster.ctl(&["service", "rm", "web", "asking"]);
}
