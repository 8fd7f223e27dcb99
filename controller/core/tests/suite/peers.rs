//! Which nodes are told of each other, so that they can share a service's image.

use controller_core::assign::SentTasks;
use controller_core::image::peers::{ImagePeer, image_peers};
use controller_core::{Input, NodeId};

use crate::cluster::{Cluster, NODE, spec};

/// Names of the nodes that `node` is told of for `service`, those that have the image in capitals.
fn told(cluster: &Cluster, node: &str, service: &str) -> Vec<String> {
    let id = cluster.state.node_by_name(node).unwrap().id;
    let mut sent = SentTasks::default();
    sent.advance(&cluster.state, &id);
    let peers = image_peers(&cluster.state, &id, &sent, &[]);
    let name = |id: &NodeId| cluster.state.node(id).unwrap().name.clone();
    let word = |peer: &ImagePeer| match peer.has_image {
        true => name(&peer.node).to_uppercase(),
        false => name(&peer.node),
    };
    let mut names: Vec<_> = peers.get(&cluster.service(service).id).into_iter().flatten().map(word).collect();
    names.sort();
    names
}

/// What follows from a change at once, before any agent hears of it.
fn placed(cluster: &mut Cluster) {
    cluster.input(Input::Changed);
}

#[test]
fn nodes_that_are_to_start_an_image_are_told_of_each_other_and_of_those_that_have_it() {
    let mut cluster = Cluster::new(3);
    cluster.create(spec("web", 3, 0));
    placed(&mut cluster);
    for node in ["n1", "n2", "n3"] {
        assert_eq!(told(&cluster, node, "web"), ["n1", "n2", "n3"]);
    }
    cluster.settle();
    assert!(told(&cluster, "n1", "web").is_empty(), "it has nothing to fetch");
    cluster.join("n4", NODE);
    cluster.update("web", |spec| spec.replicas = 4);
    placed(&mut cluster);
    assert_eq!(told(&cluster, "n4", "web"), ["N1", "N2", "N3", "n4"]);
}

#[test]
fn a_node_is_told_neither_of_those_with_another_image_nor_of_itself_alone() {
    let mut cluster = Cluster::new(2);
    cluster.create(spec("web", 2, 0));
    cluster.settle();
    cluster.update("web", |spec| spec.container.image = "other".into());
    placed(&mut cluster);
    let web = cluster.service("web").id;
    let fetches =
        |image: &str| cluster.state.tasks_of_service(&web).any(|task| task.spec.container.image == image);
    assert!(fetches("other"), "the update has begun");
    assert!(["n1", "n2"].iter().all(|node| told(&cluster, node, "web").is_empty()));
}
