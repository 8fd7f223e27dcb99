//! Nodes that are emptied, filled again, and forgotten.

use itest::cluster::Cluster;
use itest::host::Lan;
use itest::{programs, wait};

use super::nodes;

#[test]
fn tasks_leave_a_drained_node_and_a_global_service_is_wherever_it_may() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(3);
    let mut cluster = Cluster::builder(&hosts, dir.path()).registry().loses_nodes().start();
    let image = cluster.image();
    let ctl = |line: &[&str]| cluster.ctl(line);
    ctl(&["service", "create", "--name", "web", "--replicas", "6", "--stop-signal", "KILL", &image]);
    ctl(&["service", "create", "--name", "each", "--mode", "global", "--stop-signal", "KILL", &image]);
    assert_eq!((nodes(&cluster, "web").len(), nodes(&cluster, "each").len()), (3, 3));

    let foreseen = ctl(&["node", "drain", "--dry-run", "n2"]);
    assert!(foreseen.contains("stops") && nodes(&cluster, "web").len() == 3, "{foreseen}");
    ctl(&["node", "drain", "n2"]);
    wait::until("what was there runs elsewhere", crate::SOON, || {
        let tasks = cluster.running("web");
        if tasks.len() == 6 { Ok(()) } else { Err(format!("{tasks:?}")) }
    });
    assert!(!nodes(&cluster, "web").contains("n2") && !nodes(&cluster, "each").contains("n2"));
    let told = ctl(&["service", "explain", "web"]);
    assert!(told.contains("node n2  has none of its tasks; is drained"), "{told}");

    ctl(&["node", "activate", "n2"]);
    ctl(&["node", "update", "--label-add", "zone=a", "n2"]);
    ctl(&[
        "service",
        "update",
        "--constraint-add",
        "node.labels.zone==a",
        "--update-parallelism",
        "0",
        "web",
    ]);
    assert_eq!(nodes(&cluster, "web").into_iter().collect::<Vec<_>>(), ["n2"]);

    let up = cluster.try_ctl(&["node", "rm", "n1"]);
    assert!(programs::said(&up).contains("node n1 is up"), "{up:?}");
    ctl(&["cluster", "update", "--lost-after", "3s"]);
    cluster.nodes[1].kill_agent();
    cluster.wait_for_nodes(2);
    cluster.ctl(&["node", "rm", "n1"]);
    let left = cluster.json(&["node", "ls"]);
    assert_eq!(left.as_array().map(Vec::len), Some(2), "{left}");
    cluster.ctl(&["service", "rm", "web", "each"]);
    // Its containers have nobody else to end them.
    cluster.nodes[1].start_agent();
}
