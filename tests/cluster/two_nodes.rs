//! Two hosts, one cluster: tasks spread, and a lost host's tasks move.

use std::path::Path;

use itest::cluster::Cluster;
use itest::dev::create_web;
use itest::host::Lan;
use itest::programs;
use itest::wait;

use crate::{SOON, scratch};

#[test]
fn tasks_spread_over_two_nodes_and_leave_a_lost_one() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let mut cluster = Cluster::builder(&hosts, dir.path()).network_pool().loses_nodes().start();

    cluster.ctl(&create_web("2"));
    assert_eq!(cluster.spread("web").into_values().collect::<Vec<_>>(), [1, 1]);
    cluster.ctl(&["service", "scale", "web=10"]);
    assert_eq!(cluster.spread("web").into_values().collect::<Vec<_>>(), [5, 5]);
    for host in &hosts {
        let answer =
            programs::succeed(host.command("curl").args(["-sS", "--max-time", "30", "localhost:8080"]));
        assert!(answer.contains("service web"), "{answer}");
    }
    let logs = cluster.ctl(&["service", "logs", "web"]);
    assert!(logs.contains("@n0 | ") && logs.contains("@n1 | "), "logs of both nodes: {logs}");

    containers_are_reached_by_their_nodes_name(&cluster);

    cluster.nodes[1].kill_agent();
    wait::until("the lost node's tasks run on the other one", SOON + SOON, || {
        let spread = cluster.spread("web");
        if spread.get("n0") == Some(&10) { Ok(()) } else { Err(format!("{spread:?}")) }
    });
    cluster.nodes[1].start_agent();
    wait::until("the node is back and has ended its old tasks", SOON, || {
        let containers = containers_of(&cluster.nodes[1].data());
        let nodes = cluster.json(&["node", "ls"]);
        let ready =
            nodes.as_array().map_or(0, |nodes| nodes.iter().filter(|node| node["status"] == "ready").count());
        if ready == 2 && containers == 0 { Ok(()) } else { Err(format!("{containers} containers; {nodes}")) }
    });
    cluster.ctl(&["service", "rm", "web"]);
}

fn containers_are_reached_by_their_nodes_name(cluster: &Cluster<'_>) {
    for name in ["n0", "n1"] {
        let listed = cluster.json(&["container", "ls", "--node", name]);
        assert_eq!(listed.as_array().map(Vec::len), Some(5), "{listed}");
    }
    cluster.ctl(&["container", "run", "-d", "--node", "n1", "--name", "far", "roadstead/hello"]);
    let logs = ["container", "logs", "--node", "n1", "far"];
    wait::until("its log is read from afar", SOON, || {
        let text = cluster.ctl(&logs);
        if text.contains("listening on") { Ok(()) } else { Err(text) }
    });
    let here = cluster.json(&["container", "ls", "--node", "n0"]).to_string();
    assert!(!here.contains("\"far\""), "{here}");
    cluster.ctl(&["container", "rm", "--force", "--node", "n1", "far"]);
    let context = tempfile::tempdir().expect("a directory");
    std::fs::write(context.path().join("Dockerfile"), "FROM scratch\nCOPY . /").expect("it is writable");
    let built = cluster.json(&["build", "--cluster", "--tag", "far", &context.path().to_string_lossy()]);
    cluster.ctl(&["image", "rm", "--node", built["node"].as_str().expect("a node"), "far"]);
    let unknown = cluster.try_ctl(&["container", "ls", "--node", "three"]);
    assert!(programs::said(&unknown).contains("there is no node \"three\""), "{unknown:?}");
}

fn containers_of(data: &Path) -> usize {
    std::fs::read_dir(data.join("containers")).map_or(0, Iterator::count)
}
