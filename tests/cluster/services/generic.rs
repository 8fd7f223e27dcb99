//! Generic resources: counted by the scheduler, and given to the containers.

use itest::host::Lan;
use itest::programs;

use super::{Cluster, hosts, nodes};
use crate::net::hosts::text;
use crate::two_nodes::agent_with;

#[test]
fn each_task_gets_a_device_of_its_own() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = hosts(&lan, 2);
    let cluster = Cluster::start(&hosts[..1], dir.path());
    let image = cluster.image();
    let address = hosts[0].address();
    let registry = format!("{}:5000", hosts[0].address());
    let options =
        ["--insecure-registry", &registry, "--generic-resource", "card=/dev/fuse,/dev/loop-control"];
    let listen = format!("{}:7444", hosts[1].address());
    let mut rich = agent_with(&hosts[1], dir.path(), "rich", &format!("{address}:7443"), &listen, &options);
    cluster.controller.wait_for_nodes(2);

    let create = ["service", "create", "--name", "draw", "--replicas", "2", "--generic-resource", "card=1"];
    cluster.controller.ctl(&[&create[..], &[&image]].concat());
    assert_eq!(nodes(&cluster, "draw"), ["rich".to_owned()].into());
    let script = "echo $DOCKER_RESOURCE_CARD; ls /dev/fuse /dev/loop-control 2>/dev/null";
    let seen = cluster.tasks("draw").into_iter().map(|task| {
        let said = programs::said(&cluster.inside(&task, &["sh", "-c", script]));
        let [told, found] = said.split_whitespace().collect::<Vec<_>>()[..] else { panic!("{said}") };
        assert_eq!(told, found, "it has the device that it was told, and no other");
        found.to_owned()
    });
    assert_eq!(seen.collect::<std::collections::BTreeSet<_>>().len(), 2, "and each has another");

    let more = ["service", "create", "--detach", "--name", "more", "--generic-resource", "card=1", &image];
    cluster.controller.ctl(&more);
    let why = cluster.controller.ctl(&["service", "explain", "more"]);
    assert!(why.contains("lacks card: 0 free, 1 wanted"), "{why}");
    let node = cluster.controller.json(&["node", "inspect", "rich"]);
    let card = &node[0]["generic_resources"][0];
    assert_eq!((text(card, "kind").as_str(), &card["free"]), ("card", &0.into()), "{node}");
    cluster.controller.ctl(&["service", "rm", "draw", "more"]);
    drop(rich.stdin.take());
    let _ = rich.wait();
    cluster.end();
}
