//! The switch to encryption, the choice of relays, hosts that come back, and what nodes cannot do.

use std::collections::BTreeMap;
use std::time::Duration;

use controller_core::finding::{NodeHealth, PathFault};
use controller_core::network::underlay::{RELAY_LABEL, finish_switch, relays};
use controller_core::object::underlay::{Change, Encryption, Settings};
use controller_core::{Command, GENERATION, NodeDescription};

use crate::cluster::{Cluster, NODE};
use crate::volumes::{manage, mounting, nodes};

fn host(number: u8) -> NodeDescription {
    NodeDescription {
        capacity: NODE,
        agent_generation: GENERATION,
        data_address: format!("192.0.2.{number}"),
        tunnel_key: vec![number; 32],
        host_id: number.to_string(),
        is_outbound_only: number == 2,
        cannot_back_up: number != 3,
        ..NodeDescription::default()
    }
}

fn of(count: u8) -> Cluster {
    let mut cluster = Cluster::empty();

    (1..=count).for_each(|number| _ = cluster.join_with(&format!("n{number}"), host(number)));
    cluster
}

fn label(cluster: &mut Cluster, node: &str, value: &str) {
    let labels = [(RELAY_LABEL.to_owned(), Some(value.to_owned()))].into();
    cluster.must(&Command::UpdateNode {
        id: cluster.node(node).id,
        availability: None,
        labels,
        at: cluster.now,
    });
}

#[test]
fn plain_packets_are_refused_only_once_no_node_sends_them() {
    let mut cluster = of(2);
    let set =
        |encrypt| Command::ChangeUnderlay(Change::Set { encrypt: Some(encrypt), trusted_networks: None });
    assert_eq!(crate::health::found(&cluster), ["info encryption "]);
    cluster.must(&set(true));
    let [one, other] = ["n1", "n2"].map(|name| cluster.node(name).id);
    let done = NodeHealth { encryption: Encryption::Switching, ..NodeHealth::default() };
    let with = |health: Option<NodeHealth>| {
        BTreeMap::from_iter(health.map(|health| (other, health)).into_iter().chain([(one, done.clone())]))
    };
    let pending = NodeHealth { faults: [(one, PathFault::NotSwitched(4790))].into(), ..done.clone() };
    for health in [None, Some(NodeHealth::default()), Some(pending)] {
        assert_eq!(finish_switch(&cluster.state, &with(health)), None);
    }
    let finish = finish_switch(&cluster.state, &with(Some(done.clone()))).unwrap();
    cluster.must(&finish);
    assert_eq!(Settings::of(&cluster.state).encryption, Encryption::On);
    cluster.must(&set(false));
    cluster.must(&finish);
    assert_eq!(Settings::of(&cluster.state).encryption, Encryption::Off, "a late command changes nothing");
}

#[test]
fn relays_are_reachable_keep_their_places_and_follow_labels() {
    let mut cluster = of(5);
    let names =
        |cluster: &Cluster| Vec::from_iter(relays(&cluster.state).iter().map(|node| node.name.clone()));
    assert_eq!(names(&cluster), ["n1", "n3", "n4"]);
    cluster.connect("n1", false);
    cluster.run(Duration::from_secs(30));
    assert_eq!(names(&cluster), ["n5", "n3", "n4"]);
    label(&mut cluster, "n3", "false");
    assert!(!names(&cluster).contains(&"n3".to_owned()));
    label(&mut cluster, "n4", "true");
    assert_eq!(names(&cluster), ["n4"]);
}

#[test]
fn only_the_same_host_takes_over_a_name() {
    let mut cluster = of(1);
    label(&mut cluster, "n1", "true");
    let namesake = cluster.join_with("n1", host(9));
    let again = cluster.join_with("n1", host(1));
    assert_eq!([cluster.node("n1").id, cluster.node("n1-2").id], [again, namesake]);
    assert_eq!(["n1", "n1-2"].map(|name| cluster.node(name).label(RELAY_LABEL)), ["true", ""]);
    assert_eq!(cluster.node("n1-old").description.data_address, "");
}

#[test]
fn a_volume_with_backups_goes_to_a_node_that_can_make_them() {
    let mut cluster = of(4);
    manage(&mut cluster);
    cluster.create(mounting(
        "db",
        1,
        &["src=db,dst=/d,volume-driver=cluster,volume-opt=backup-to=/b,volume-opt=backup-secret=keys"],
    ));
    cluster.settle();
    assert_eq!(nodes(&cluster, "db"), ["n3"]);
}
