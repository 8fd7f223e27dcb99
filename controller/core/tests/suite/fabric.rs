//! The cluster's networks: who gets which address, and what each node is told.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use controller_core::network::fabric::{
    FabricChanges, FabricDiff, FabricNode, FabricService, FabricTask, fabric,
};
use controller_core::{
    Command, EndpointMode, INGRESS, NetworkAddress, NetworkId, NetworkSpec, NodeId, PortMode, PublishedPort,
    ServiceId, ServiceNetwork, State, Subnet, TaskId, TaskState,
};

use crate::cluster::{Cluster, NODE, spec};

fn fabric_diff(old: &State, new: &State, node: &NodeId) -> FabricDiff {
    FabricChanges::between(old, new).for_node(old, new, node)
}

/// What an agent knows of the cluster's networks, from one message after the other.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Known {
    nodes: BTreeMap<NodeId, FabricNode>,
    networks: BTreeSet<NetworkId>,
    pub(crate) services: BTreeMap<ServiceId, FabricService>,
    pub(crate) tasks: BTreeMap<TaskId, FabricTask>,
}

impl Known {
    pub(crate) fn whole(state: &State, node: &NodeId) -> Self {
        let mut known = Self::default();
        known.learn(fabric(state, node));
        known
    }

    /// Takes a message. What is said to be removed must have been known, and what is new must be news.
    pub(crate) fn learn(&mut self, diff: FabricDiff) {
        diff.removed_nodes.iter().for_each(|id| drop(self.nodes.remove(id).expect("a known node")));
        diff.removed_networks.iter().for_each(|id| assert!(self.networks.remove(id), "a known network"));
        diff.removed_services.iter().for_each(|id| drop(self.services.remove(id).expect("a known service")));
        diff.removed_tasks.iter().for_each(|id| drop(self.tasks.remove(id).expect("a known task")));
        for node in diff.nodes {
            assert_ne!(self.nodes.insert(node.id, node.clone()), Some(node));
        }
        for network in diff.networks {
            assert!(self.networks.insert(network.id));
        }
        for service in diff.services {
            assert_ne!(self.services.insert(service.id, service.clone()), Some(service));
        }
        for task in diff.tasks {
            assert_ne!(self.tasks.insert(task.id, task.clone()), Some(task));
        }
    }
}

/// Every node, told of each version of the State by differences, knows what it would be told anew.
#[derive(Debug)]
pub(crate) struct Audience {
    heard: State,
    known: BTreeMap<NodeId, Known>,
}

impl Audience {
    pub(crate) fn new(state: &State) -> Self {
        let known = state.nodes().map(|node| (node.id, Known::whole(state, &node.id))).collect();
        Self { heard: state.clone(), known }
    }

    pub(crate) fn hear(&mut self, state: &State) {
        for node in state.nodes() {
            let whole = Known::whole(state, &node.id);
            let Some(known) = self.known.get_mut(&node.id) else {
                self.known.insert(node.id, whole);
                continue;
            };
            known.learn(fabric_diff(&self.heard, state, &node.id));
            assert_eq!(*known, whole, "node {}", node.name);
        }
        self.heard = state.clone();
    }
}

pub(crate) fn on(networks: &[&str]) -> Vec<ServiceNetwork> {
    let network =
        |name: &&str| ServiceNetwork { addresses: Vec::new(), network: (*name).into(), aliases: Vec::new() };
    networks.iter().map(network).collect()
}

fn addresses(held: &[NetworkAddress]) -> Vec<String> {
    held.iter().map(|held| held.address.to_string()).collect()
}

/// What a node is told, in words.
pub(crate) fn told(cluster: &Cluster, node: &str) -> String {
    let known = Known::whole(&cluster.state, &cluster.node(node).id);
    let name = |id: &NetworkId| cluster.state.network(id).map_or("?", |network| network.spec.name.as_str());
    let mut networks: Vec<&str> = known.networks.iter().map(name).collect();
    networks.sort_unstable();
    let mut lines = Vec::new();
    for service in known.services.values() {
        let mut words = vec![service.name.clone()];
        for on in &service.names {
            let leads =
                if on.addresses.is_empty() { "its tasks".into() } else { addresses(&on.addresses).join(" ") };
            words.push(format!("{}: {leads}", name(&on.network)));
        }
        words.extend(service.ports.iter().map(|port| format!("port {port}")));
        lines.push(words.join(", "));
    }
    for task in known.tasks.values() {
        let spec = &cluster.state.task(&task.id).expect("it lives").spec;
        let on = cluster.state.node(&task.node).map_or("?", |node| node.name.as_str());
        let held = addresses(&task.addresses).join(" ");
        let ports: String = task.ports.iter().map(|port| format!(", {port} to {}", port.target)).collect();
        let ready = if task.ready { ", ready" } else { "" };
        lines.push(format!("{}.{} on {on}: {held}{ports}{ready}", spec.service_name, task.slot));
    }
    lines.sort();
    format!("knows {}\n{}\n", networks.join(", "), lines.join("\n")).replace("\n\n", "\n")
}

#[test]
fn nodes_services_and_tasks_have_addresses_of_their_own() {
    let mut cluster = Cluster::new(2);
    cluster.create(spec("web", 2, 0));
    cluster.settle();
    let numbers: Vec<u16> = ["n1", "n2"].iter().map(|name| cluster.node(name).number).collect();
    assert_eq!(numbers, [1, 2]);
    assert_eq!(addresses(&cluster.node("n1").addresses), ["10.64.0.2"]);
    assert_eq!(addresses(&cluster.service("web").addresses), ["10.64.0.4"]);
    let mut tasks: Vec<_> = cluster.state.tasks().flat_map(|task| addresses(&task.addresses)).collect();
    tasks.sort();
    assert_eq!(tasks, ["10.64.0.5", "10.64.0.6"]);
}

#[test]
fn an_address_is_given_again_only_when_all_others_were() {
    let mut cluster = Cluster::new(1);
    cluster.network("small", "10.1.0.0/29");
    let mut small = spec("a", 1, 0);
    small.networks = on(&["small"]);
    small.endpoint_mode = EndpointMode::Dnsrr;
    cluster.create(small);
    let mut seen = Vec::new();
    for _ in 0..6 {
        cluster.settle();
        let running =
            cluster.state.tasks().find(|task| task.state == TaskState::Running).expect("one runs").clone();
        seen.extend(addresses(&running.addresses));
        let node = running.node.expect("it has a node");
        cluster.agents.get_mut(&node).expect("it has an agent").doomed.insert(running.id);
    }
    assert_eq!(seen, ["10.1.0.2", "10.1.0.3", "10.1.0.4", "10.1.0.5", "10.1.0.6", "10.1.0.2"]);
}

#[test]
fn a_full_network_is_said_and_filled_when_there_is_room() {
    let mut cluster = Cluster::new(2);
    cluster.network("small", "10.1.0.0/29");
    for (name, replicas) in [("a", 3), ("b", 2)] {
        let mut small = spec(name, replicas, 0);
        small.networks = on(&["small"]);
        cluster.create(small);
    }
    cluster.settle();
    assert_eq!((cluster.running("a"), cluster.running("b")), (3, 0), "two virtual addresses and three tasks");
    let waiting = cluster.state.unplaced_tasks().next().expect("one waits");
    assert_eq!(waiting.message, "network small has no free address");
    cluster.update("a", |spec| spec.replicas = 1);
    cluster.settle();
    assert_eq!((cluster.running("a"), cluster.running("b")), (1, 2));
}

#[test]
fn a_node_knows_what_it_needs_and_no_more() {
    let mut cluster = Cluster::new(2);
    cluster.network("back", "10.1.0.0/24");
    for (name, node, networks) in [
        ("web", "n1", &["back"][..]),
        ("db", "n1", &["back"]),
        ("public", "n2", &["back"]),
        ("other", "n1", &[]),
    ] {
        let mut service = spec(name, 1, 0);
        service.container.placement_constraints = vec![format!("node.hostname=={node}")];
        service.networks = on(networks);
        if name == "web" {
            service.ports = vec![PublishedPort { published: 80, target: 80, ..PublishedPort::default() }];
        }
        cluster.create(service);
    }
    cluster.settle();
    let names = |cluster: &Cluster, node: &str| {
        let known = Known::whole(&cluster.state, &cluster.node(node).id);
        let names: BTreeSet<String> = known.services.values().map(|service| service.name.clone()).collect();
        (names.into_iter().collect::<Vec<_>>().join(" "), known.networks.len(), known.tasks.len())
    };
    assert_eq!(names(&cluster, "n2"), ("db other public web".into(), 2, 4));
    // Nothing on n2 is on the network any more: what is left is the way to the port.
    cluster.remove("public");
    cluster.settle();
    assert_eq!(names(&cluster, "n2"), ("other web".into(), 2, 2));
    cluster.remove("web");
    cluster.settle();
    assert_eq!(names(&cluster, "n2"), ("other".into(), 1, 1));
}

#[test]
fn a_task_leaves_the_balancing_in_the_change_that_stops_it() {
    let mut cluster = Cluster::new(2);
    cluster.create(spec("web", 4, 0));
    cluster.settle();
    cluster.update("web", |spec| spec.container.image = "better".into());
    let mut stopped = 0;
    let node = cluster.node("n1").id;
    for _ in 0..400 {
        let before = cluster.state.clone();
        cluster.turn();
        for task in cluster.state.tasks() {
            let known = Known::whole(&cluster.state, &node).tasks.get(&task.id).map(|task| task.ready);
            let runs = task.is_wanted() && task.state == TaskState::Running;
            assert_eq!(known.unwrap_or(false), runs, "{task:?}");
            let wanted_before = before.task(&task.id).is_some_and(|task| task.is_wanted());
            if wanted_before && !task.is_wanted() && !task.state.is_finished() {
                assert_eq!(known, Some(false), "it lives and gets nothing new");
                stopped += 1;
            }
        }
    }
    assert_eq!((stopped, cluster.running("web")), (4, 4));
}

#[test]
fn a_changed_target_is_that_of_the_new_tasks_only() {
    let mut cluster = Cluster::new(1);
    let port = |target| vec![PublishedPort { published: 80, target, ..PublishedPort::default() }];
    let mut web = spec("web", 3, 0);
    web.ports = port(8080);
    cluster.create(web);
    cluster.settle();
    cluster.update("web", |spec| spec.ports = port(9090));
    let mut mixed = false;
    let node = cluster.node("n1").id;
    for _ in 0..200 {
        cluster.turn();
        let known = Known::whole(&cluster.state, &node);
        let targets: BTreeSet<u16> =
            known.tasks.values().filter(|task| task.ready).map(|task| task.ports[0].target).collect();
        mixed |= targets.len() == 2;
    }
    assert!(mixed, "old and new tasks take turns, each on its port");
}

#[test]
fn a_port_of_the_node_itself_has_one_task_per_node() {
    let mut cluster = Cluster::new(2);
    let ports =
        vec![PublishedPort { published: 80, target: 80, mode: PortMode::Host, ..PublishedPort::default() }];
    let mut web = spec("web", 3, 0);
    web.ports = ports.clone();
    cluster.create(web);
    cluster.settle();
    assert_eq!(cluster.running("web"), 2);
    let waiting = cluster.state.unplaced_tasks().next().expect("one waits");
    assert_eq!(waiting.message, "no suitable node: 2 of 2 nodes have other tasks on their port 80/tcp");
    // Its tasks are replaced all the same, each when the one before it has let the port go.
    cluster.update("web", |spec| (spec.replicas, spec.container.image) = (2, "better".into()));
    cluster.settle();
    let better = cluster.state.tasks().filter(|task| task.spec.container.image == "better");
    assert_eq!(better.filter(|task| task.state == TaskState::Running).count(), 2);
}

#[test]
fn a_network_is_removed_when_nothing_is_on_it() {
    let mut cluster = Cluster::new(1);
    let id = cluster.network("back", "10.1.0.0/24");
    let mut web = spec("web", 1, 0);
    web.networks = on(&["back"]);
    cluster.create(web);
    cluster.settle();
    let remove = Command::RemoveNetwork { id };
    assert_eq!(
        cluster.refused(&remove).to_string(),
        "network back is used by service web: remove or update them first"
    );
    cluster.remove("web");
    assert!(cluster.refused(&remove).to_string().contains("tasks of web, which are stopping"));
    cluster.settle();
    cluster.must(&remove);
    let ingress = cluster.state.network_by_name(INGRESS).expect("it is there").id;
    assert_eq!(
        cluster.refused(&Command::RemoveNetwork { id: ingress }).to_string(),
        "network ingress is built in and cannot be removed"
    );
}

#[test]
fn what_was_replaced_because_its_node_is_silent_is_nowhere() {
    let mut cluster = Cluster::new(2);
    cluster.create(spec("web", 2, 0));
    cluster.settle();
    let mut audience = Audience::new(&cluster.state);
    let known = |cluster: &Cluster| Known::whole(&cluster.state, &cluster.node("n1").id).tasks;
    let lost = cluster.node("n2").id;
    assert_eq!(known(&cluster).values().filter(|task| task.node == lost).count(), 1);
    cluster.connect("n2", false);
    cluster.run(Duration::from_secs(10));
    audience.hear(&cluster.state);
    let now = known(&cluster);
    assert!(now.len() == 2 && now.values().all(|task| task.node != lost), "{now:?}");
    cluster.connect("n2", true);
    cluster.settle();
    audience.hear(&cluster.state);
}

#[test]
fn one_change_costs_what_it_touches() {
    let mut cluster = Cluster::new(3);
    for number in 0..20 {
        cluster.create(spec(&format!("s{number}"), 5, 0));
    }
    cluster.run(Duration::from_secs(3));
    cluster.settle();
    let before = cluster.state.clone();
    cluster.update("s7", |spec| spec.replicas = 6);
    cluster.settle();
    let diff = fabric_diff(&before, &cluster.state, &cluster.node("n1").id);
    assert_eq!((diff.services.len(), diff.tasks.len(), diff.nodes.len(), diff.networks.len()), (0, 1, 0, 0));
    cluster.join("new", NODE);
    let diff = fabric_diff(&before, &cluster.state, &cluster.node("n1").id);
    assert_eq!((diff.tasks.len(), diff.nodes.len()), (1, 1));
}

#[test]
fn a_plain_container_has_an_address_until_its_node_gives_it_back() {
    let mut cluster = Cluster::new(2);
    let node = cluster.node("n1").id;
    let other = cluster.node("n2").id;
    let closed = cluster.network("closed", "10.1.0.0/24");
    let network = cluster.ids.network();
    let pools = vec!["10.2.0.0/24".parse::<Subnet>().expect("a range").into()];
    let open = NetworkSpec { name: "open".into(), pools, attachable: true, ..NetworkSpec::default() };
    cluster.must(&Command::CreateNetwork { id: network, spec: open, at: cluster.now });
    let attach = |cluster: &mut Cluster, container: &str, network, address: Option<&str>| {
        let id = cluster.ids.task();
        let names = vec![format!("name-of-{container}")];
        let addresses = address.map(|address| address.parse().expect("an address")).into_iter().collect();
        Command::AttachContainer { id, node, container: container.into(), network, names, addresses }
    };
    let mut audience = Audience::new(&cluster.state);
    let refused = attach(&mut cluster, "a", closed, None);
    assert!(cluster.refused(&refused).to_string().contains("create it with --attachable"));
    for address in [None, None, Some("10.2.0.77")] {
        let name = if address.is_some() { "b" } else { "a" };
        let command = attach(&mut cluster, name, network, address);
        cluster.must(&command);
    }
    let taken = attach(&mut cluster, "c", network, Some("10.2.0.77"));
    assert_eq!(cluster.refused(&taken).to_string(), "10.2.0.77 is not available on network open");
    audience.hear(&cluster.state);
    let held = |cluster: &Cluster| {
        let held =
            cluster.state.containers_on_node(&node).flat_map(|container| addresses(&container.addresses));
        held.collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(held(&cluster), "10.2.0.2 10.2.0.77", "the second request for a found it there");
    // Nobody on the other node can reach the network, so it is not told.
    let known = |cluster: &Cluster, node| Known::whole(&cluster.state, node).tasks.len();
    assert_eq!((known(&cluster, &node), known(&cluster, &other)), (2, 0));
    let remove = Command::RemoveNetwork { id: network };
    assert!(cluster.refused(&remove).to_string().contains("container name-of-a of node n1"));
    cluster.must(&Command::DetachContainers { node, containers: vec!["b".into()], others: true });
    audience.hear(&cluster.state);
    assert_eq!(held(&cluster), "10.2.0.77");
    cluster.must(&Command::DetachContainers { node, containers: vec!["b".into()], others: false });
    audience.hear(&cluster.state);
    cluster.must(&remove);
}
