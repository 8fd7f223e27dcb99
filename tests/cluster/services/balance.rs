//! Tasks that move because another node has room.

use itest::cluster::Cluster;
use itest::ctl::text;
use itest::host::Lan;

#[test]
fn a_node_that_has_joined_gets_its_share_when_asked() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(2);
    let cluster = Cluster::start(&hosts, dir.path());
    let image = cluster.image();
    let ctl = |line: &[&str]| cluster.ctl(line);
    ctl(&["node", "pause", "n1"]);
    ctl(&["service", "create", "--name", "web", "--replicas", "4", &image]);
    ctl(&["node", "activate", "n1"]);
    let on = |node: &str| {
        let tasks = cluster.running("web").into_iter().filter(|task| text(task, "node") == node);
        tasks.map(|task| text(&task, "id")).collect::<Vec<_>>()
    };
    let before = on("n0");
    assert_eq!((before.len(), on("n1").len()), (4, 0), "nothing moves by itself");

    let planned = cluster.json(&["service", "rebalance", "--dry-run", "web"]);
    assert_eq!(planned.as_array().map(Vec::len), Some(4), "two stop and two start: {planned}");
    assert_eq!(ctl(&["service", "rebalance", "web"]), "web: 2 moved\n");
    let after = on("n0");
    assert_eq!((after.len(), on("n1").len()), (2, 2));
    assert!(after.iter().all(|task| before.contains(task)), "those that need not move go on");
    assert_eq!(ctl(&["service", "rebalance", "web"]), "web: 0 moved\n");
    ctl(&["service", "rm", "web"]);
}
