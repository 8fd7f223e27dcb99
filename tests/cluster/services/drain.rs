//! Nodes that are emptied, filled again, and forgotten.

use itest::host::Lan;
use itest::{programs, wait};

use super::{Cluster, hosts, nodes};

#[test]
fn tasks_leave_a_drained_node_and_a_global_service_is_wherever_it_may() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = hosts(&lan, 3);
    let mut cluster = Cluster::start(&hosts, dir.path());
    let image = cluster.image();
    let ctl = |line: &[&str]| cluster.controller.ctl(line);
    ctl(&["service", "create", "--name", "web", "--replicas", "6", "--stop-signal", "KILL", &image]);
    ctl(&["service", "create", "--name", "each", "--mode", "global", "--stop-signal", "KILL", &image]);
    assert_eq!((nodes(&cluster, "web").len(), nodes(&cluster, "each").len()), (3, 3));

    let foreseen = ctl(&["node", "drain", "--dry-run", "n2"]);
    assert!(foreseen.contains("stops") && nodes(&cluster, "web").len() == 3, "{foreseen}");
    ctl(&["node", "drain", "n2"]);
    wait::until("what was there runs elsewhere", crate::SOON, || {
        let tasks = cluster.tasks("web");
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

    let up = cluster.attempt(&["node", "rm", "n1"]);
    assert!(programs::said(&up).contains("node n1 is up"), "{up:?}");
    ctl(&["cluster", "update", "--lost-after", "3s"]);
    cluster.kill_agent(1);
    cluster.controller.wait_for_nodes(2);
    cluster.controller.ctl(&["node", "rm", "n1"]);
    let left = cluster.controller.json(&["node", "ls"]);
    assert_eq!(left.as_array().map(Vec::len), Some(2), "{left}");
    cluster.controller.ctl(&["service", "rm", "web", "each"]);
    // Its containers have nobody else to end them.
    cluster.start_agent(1);
    cluster.end();
}
