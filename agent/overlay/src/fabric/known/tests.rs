//! Messages of a controller, and what a host makes of them.

use proto::v1::FabricName;

use super::*;

fn address(network: &str, address: &str) -> NetworkAddress {
    NetworkAddress { network_id: network.into(), address: address.into() }
}

fn task(id: &str, slot: u32, node: &str, at: &str, ready: bool) -> FabricTask {
    let port = v1::PublishedPort { published: 8080, target: 80, ..v1::PublishedPort::default() };
    FabricTask {
        task_id: id.into(),
        service_id: "s".into(),
        slot,
        node_id: node.into(),
        addresses: vec![address("n", at)],
        ready,
        ports: vec![port],
        ..FabricTask::default()
    }
}

fn node(id: &str, number: u32) -> FabricNode {
    FabricNode {
        node_id: id.into(),
        number,
        data_address: format!("192.0.2.{number}"),
        address: format!("10.0.0.{number}"),
        ..FabricNode::default()
    }
}

fn service(virtual_address: &[&str]) -> FabricService {
    let name = FabricName {
        network_id: "n".into(),
        addresses: virtual_address.iter().map(|address| (*address).to_owned()).collect(),
        aliases: vec!["www".into()],
    };
    let ports = task("", 0, "", "", false).ports;
    FabricService {
        service_id: "s".into(),
        name: "web".into(),
        names: vec![name],
        ports,
        ..FabricService::default()
    }
}

fn everything() -> Fabric {
    let network =
        FabricNetwork { id: "n".into(), subnets: vec!["10.0.0.0/16".into()], ..FabricNetwork::default() };
    Fabric {
        nodes: vec![node("a", 1), node("b", 2)],
        networks: vec![network],
        services: vec![service(&["10.0.9.9"])],
        tasks: vec![task("t1", 1, "a", "10.0.1.1", true), task("t2", 2, "b", "10.0.1.2", false)],
        ..Fabric::default()
    }
}

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn named(known: &Known, name: &str) -> Vec<IpAddr> {
    let names = known.names().remove(&("n".to_owned(), "s".to_owned())).unwrap_or_default();
    names.into_iter().filter(|(known, _)| known == name).flat_map(|(_, addresses)| addresses).collect()
}

#[test]
fn only_tasks_that_are_ready_get_connections() {
    let known = Known::new(everything());
    assert_eq!(known.balance(), BTreeMap::from([(ip("10.0.9.9"), vec![ip("10.0.1.1")])]));
    assert_eq!(known.ports()[0].targets, [(ip("10.0.1.1"), 80)]);
    assert_eq!(named(&known, "web"), [ip("10.0.9.9")]);
    assert_eq!(named(&known, "www"), [ip("10.0.9.9")]);
    assert_eq!(named(&known, "tasks.web"), [ip("10.0.1.1")]);
    assert_eq!(named(&known, "1.web"), [ip("10.0.1.1")]);
    // Its route is there all the same: open connections go on.
    assert_eq!(known.routes("a", 4789).tasks.len(), 2);
}

#[test]
fn a_service_without_an_address_of_its_own_has_those_of_its_tasks() {
    let known = Known::new(Fabric { services: vec![service(&[])], ..everything() });
    assert!(known.balance().is_empty());
    assert_eq!(named(&known, "web"), [ip("10.0.1.1")]);
}

#[test]
fn a_change_touches_what_it_changes_and_nothing_else() {
    let mut known = Known::new(everything());
    let ready = Fabric { tasks: vec![task("t2", 2, "b", "10.0.1.2", true)], ..Fabric::default() };
    let touched = known.apply(ready);
    assert_eq!(touched.balance, BTreeMap::from([(ip("10.0.9.9"), vec![ip("10.0.1.1"), ip("10.0.1.2")])]));
    assert!(touched.ports && !touched.networks && !touched.nodes);
    // Its address is another's in the same message.
    let replaced = Fabric {
        removed_tasks: vec!["t2".into()],
        tasks: vec![task("t3", 2, "a", "10.0.1.2", true)],
        ..Fabric::default()
    };
    let touched = known.apply(replaced);
    assert_eq!(touched.routes.tasks, BTreeMap::from([(ip("10.0.1.2"), Some(1))]));
    let touched = known.apply(Fabric { removed_services: vec!["s".into()], ..Fabric::default() });
    assert_eq!(touched.balance, BTreeMap::from([(ip("10.0.9.9"), vec![])]));
    assert_eq!(touched.names.into_values().collect::<Vec<_>>(), [Names::new()]);
}

#[test]
fn an_encrypted_network_makes_the_whole_set_anew_with_the_keys_of_nodes() {
    let mut all = everything();
    all.networks[0].encrypted = true;
    all.nodes[1].tunnel_key = vec![7; 32];
    let set = Known::new(all.clone()).routes("a", 4789);
    assert_eq!(set.encrypted, BTreeSet::from(["n".to_owned()]));
    assert_eq!(set.underlay.nodes.values().filter(|node| node.key.is_some()).count(), 1);
    let mut known = Known::default();
    known.apply(Fabric { nodes: all.nodes, ..Fabric::default() });
    assert!(known.apply(Fabric { networks: all.networks, ..Fabric::default() }).nodes);
    assert!(known.apply(Fabric { removed_networks: vec!["n".into()], ..Fabric::default() }).nodes);
}

#[test]
fn what_is_kept_says_the_same() {
    let known = Known::new(everything());
    assert_eq!(Known::new(known.to_message()), known);
}

#[test]
fn a_port_is_held_while_no_task_is_ready() {
    let known = Known::new(Fabric { tasks: Vec::new(), ..everything() });
    assert_eq!(
        known.ports().iter().map(|port| (port.port, port.targets.len())).collect::<Vec<_>>(),
        [(8080, 0)]
    );
}

#[test]
fn a_port_is_given_back_with_the_last_task_of_a_service_that_is_gone() {
    let mut known = Known::new(everything());
    let removed_services = vec!["s".to_owned()];
    assert!(known.apply(Fabric { removed_services, ..Fabric::default() }).ports);
    let removed_tasks = vec!["t1".to_owned(), "t2".to_owned()];
    assert!(known.apply(Fabric { removed_tasks, ..Fabric::default() }).ports);
    assert!(known.ports().is_empty());
}

#[test]
fn no_two_nodes_lead_clients_on_from_one_port() {
    for count in [1, 2, 3, 7, 32] {
        let nodes = (0..count).map(|number| node(&format!("n{number:02}"), number + 1)).collect();
        let known = Known::new(Fabric { nodes, ..Fabric::default() });
        let mut ranges: Vec<_> = (0..count).map(|number| known.leading(&format!("n{number:02}"))).collect();
        ranges.sort_by_key(|range| *range.start());
        assert!(ranges.windows(2).all(|pair| pair[0].end() < pair[1].start()), "{ranges:?}");
        assert!(ranges.iter().all(|range| range.len() > 2000 && *range.start() >= 1024), "{ranges:?}");
    }
    assert_eq!(Known::default().leading("n1"), 1024..=u16::MAX);
}

#[test]
fn a_task_is_the_last_replica_while_no_other_is_ready() {
    let known = Known::new(everything());
    assert_eq!(["t1", "t2", "unknown"].map(|id| known.is_last_replica(id)), [true, false, false]);
}

#[test]
fn the_tasks_of_a_team_stay_restricted_after_their_service_is_removed() {
    let mut all = everything();
    all.networks[0].is_ingress = true;
    assert_eq!(Known::new(all.clone()).teams("a"), Default::default());
    all.services[0].is_team = true;
    let mut known = Known::new(all);
    assert_eq!(known.teams("a").services["s"].addresses, ["10.0.9.9", "10.0.1.1", "10.0.1.2"].map(ip));

    known.apply(Fabric { removed_services: vec!["s".into()], ..Fabric::default() });
    let teams = Known::new(known.to_message()).teams("a");
    assert_eq!((teams.subnets.len(), teams.unrestricted.len(), teams.local_tasks.len()), (1, 0, 1));
    assert!(known.names().is_empty() && known.balance().is_empty());
    known.apply(Fabric { removed_tasks: vec!["t1".into(), "t2".into()], ..Fabric::default() });
    assert_eq!(known.teams("a"), Default::default());
}
