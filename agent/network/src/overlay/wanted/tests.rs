//! Changes and whole sets give the same entries.

use proptest::prelude::*;

use super::*;
use crate::{overlay::Node, tunnel::PublicKey};

fn node(last: u8) -> IpAddr {
    IpAddr::from([192, 0, 2, last])
}

/// Node 1 among nodes with these addresses.
fn cluster(addresses: &[u8]) -> (Underlay, Paths) {
    let nodes = (1..)
        .zip(addresses)
        .map(|(number, last)| (number, Node { key: Some(PublicKey([*last; 32])), ..node(*last).into() }));
    let underlay = Underlay { own: 1, port: 4789, nodes: nodes.collect(), ..Underlay::default() };
    let mut paths = Paths::default();
    paths.update(&underlay, |_| None, &|_| 1500);
    (underlay, paths)
}

#[test]
fn a_host_reaches_others_by_the_tunnel_and_itself_not() {
    let (underlay, paths) = cluster(&[1, 2]);
    let set = OverlaySet {
        underlay,
        networks: [("n".to_owned(), vec!["10.0.0.0/16".parse().unwrap()])].into(),
        tasks: [(IpAddr::from([10, 0, 0, 5]), 1), (IpAddr::from([10, 0, 0, 6]), 2)].into(),
        ..OverlaySet::default()
    };
    let entries = set.entries(&paths);
    let route = |text: &str| entries.get(&Key::Route(MAIN, text.parse().unwrap())).copied();
    assert_eq!(route("10.0.0.0/16"), Some(Value::Unreachable));
    assert_eq!(
        (route("10.0.0.5/32"), route("10.0.0.6/32")),
        (None, Some(Value::Via { node: 2, device: Device::Plain, mtu: 1450 }))
    );
    assert!(entries.contains_key(&Key::Address(Device::Gateways, IpAddr::from([10, 0, 0, 1]))));
    assert!(entries.contains_key(&Key::Address(Device::Plain, IpAddr::from([169, 254, 0, 1]))));
    assert!(
        entries.contains_key(&Key::Forward(Device::Plain, 2))
            && !entries.contains_key(&Key::Forward(Device::Plain, 1))
    );
}

#[test]
fn two_agents_of_one_host_leave_each_others_tasks_alone() {
    let (underlay, paths) = cluster(&[1, 1]);
    let mut set = OverlaySet { underlay, ..OverlaySet::default() };
    set.tasks = [(IpAddr::from([10, 0, 0, 6]), 2)].into();
    assert!(!set.entries(&paths).keys().any(|key| matches!(key, Key::Route(..) | Key::Forward(..))));
}

fn change() -> impl Strategy<Value = OverlayChange> {
    let subnet = |number: u8| vec![format!("10.{number}.0.0/16").parse::<IpNet>().unwrap()];
    let networks = prop::collection::btree_map("[ab]", prop::option::of((7u8..9).prop_map(subnet)), 0..2);
    let address = (1u8..5).prop_map(|last| IpAddr::from([10, 7, 0, last]));
    let tasks = prop::collection::btree_map(address, prop::option::of(1u16..4), 0..4);
    (networks, tasks).prop_map(|(networks, tasks)| OverlayChange { networks, tasks })
}

proptest! {
    /// Two networks with the same range are no set that can be: their entries are left out here.
    #[test]
    fn whoever_follows_the_changes_has_the_entries_of_the_whole(changes in prop::collection::vec(change(), 0..8)) {
        let (underlay, paths) = cluster(&[1, 2, 3]);
        let mut set = OverlaySet { underlay, ..OverlaySet::default() };
        let mut followed = set.entries(&paths);
        for mut change in changes {
            change.networks.retain(|id, subnets| subnets.as_ref().is_none_or(|subnets| {
                subnets.iter().all(|subnet| (id == "a") == subnet.to_string().starts_with("10.7"))
            }));
            for (key, value) in set.change(change, &paths) {
                match value {
                    Some(value) => followed.insert(key, value),
                    None => followed.remove(&key),
                };
            }
        }
        prop_assert_eq!(followed, set.entries(&paths));
    }
}

#[test]
fn tasks_on_encrypted_networks_are_behind_a_peer_and_not_behind_a_node() {
    let (underlay, paths) = cluster(&[1, 2]);
    let mut set = OverlaySet {
        underlay,
        networks: [("n".to_owned(), vec!["10.0.0.0/16".parse().unwrap()])].into(),
        tasks: [(IpAddr::from([10, 0, 0, 5]), 1), (IpAddr::from([10, 0, 0, 6]), 2)].into(),
        encrypted: ["n".to_owned()].into(),
        ..OverlaySet::default()
    };
    let entries = set.entries(&paths);
    let subnet = "10.0.0.0/16".parse().unwrap();
    assert!(!entries.contains_key(&Key::Route(MAIN, "10.0.0.6/32".parse().unwrap())));
    let encrypted = |last: u8| Key::Encrypted(IpAddr::from([10, 0, 0, last]).into());
    assert!(entries.contains_key(&encrypted(6)) && !entries.contains_key(&encrypted(5)));
    assert_eq!(entries.get(&Key::Route(MAIN, subnet)), Some(&Value::Unreachable), "what no task has");
    let allowed = vec!["247.112.0.2/32".parse().unwrap(), "10.0.0.6/32".parse().unwrap()];
    assert_eq!(
        set.peers(&paths),
        [Peer { key: PublicKey([2; 32]), keepalive: false, endpoint: (node(2), 4790).into(), allowed }]
    );
    let new = [(IpAddr::from([10, 0, 0, 7]), Some(2))].into();
    let changes = set.change(OverlayChange { tasks: new, ..OverlayChange::default() }, &paths);
    assert_eq!(changes, [(encrypted(7), Some(Value::Mtu(1440)))].into());
    assert_eq!(set.peers(&paths)[0].allowed.len(), 3);
}
