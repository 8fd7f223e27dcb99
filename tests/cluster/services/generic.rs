//! Generic resources: counted by the scheduler, and given to the containers.

use itest::cluster::Cluster;
use itest::ctl::text;
use itest::host::Lan;
use itest::programs;

use super::nodes;

#[test]
fn each_task_gets_a_device_of_its_own() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(2);
    let mut cluster = Cluster::start(&hosts[..1], dir.path());
    let image = cluster.image();
    cluster.add_node(&hosts[1], &["--generic-resource", "card=/dev/fuse,/dev/loop-control"]);
    cluster.wait_for_nodes(2);

    let create = ["service", "create", "--name", "draw", "--replicas", "2", "--generic-resource", "card=1"];
    cluster.ctl(&[&create[..], &[&image]].concat());
    assert_eq!(nodes(&cluster, "draw"), ["n1".to_owned()].into());
    let script = "echo $DOCKER_RESOURCE_CARD; ls /dev/fuse /dev/loop-control 2>/dev/null";
    let seen = cluster.running("draw").into_iter().map(|task| {
        let said = programs::said(&cluster.inside(&task, &["sh", "-c", script]));
        let [told, found] = said.split_whitespace().collect::<Vec<_>>()[..] else { panic!("{said}") };
        assert_eq!(told, found, "it has the device that it was told, and no other");
        found.to_owned()
    });
    assert_eq!(seen.collect::<std::collections::BTreeSet<_>>().len(), 2, "and each has another");

    let more = ["service", "create", "--detach", "--name", "more", "--generic-resource", "card=1", &image];
    cluster.ctl(&more);
    let why = cluster.ctl(&["service", "explain", "more"]);
    assert!(why.contains("lacks card: 0 free, 1 wanted"), "{why}");
    let node = cluster.json(&["node", "inspect", "n1"]);
    let card = &node[0]["generic_resources"][0];
    assert_eq!((text(card, "kind").as_str(), &card["free"]), ("card", &0.into()), "{node}");
    cluster.ctl(&["service", "rm", "draw", "more"]);
}
