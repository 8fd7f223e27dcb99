//! The cluster's networks as one node has to know them: where packets for tasks on other nodes go, what the names on its
//! networks lead to, and what is behind the ports that every node serves.
//!
//! A node knows the networks that its tasks are on, `ingress`, those by which published ports lead to tasks, and those that
//! its plain containers may join. It knows the services and tasks that are on one of the first two kinds, or that every
//! node has to lead to. A node that serves routes knows the networks by which they lead to tasks as if it had a task there.
//!
//! What changed between two versions of the State is found from what was touched between them, so it costs no more than
//! that, however large the cluster is.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    ids::{NetworkId, NodeId, ServiceId, TaskId},
    object::{AttachedContainer, INGRESS, Network, NetworkAddress, Node, NodeStatus, Service, Task},
    spec::PublishedPort,
    state::{EVERYWHERE, State},
};

/// Where packets for the tasks of a node go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FabricNode {
    /// The node.
    pub id: NodeId,
    /// 1 to 65535, of no other node.
    pub number: u16,
    /// IP address at which other nodes reach it with packets of containers.
    pub data_address: String,
    /// Its own on the network `ingress`.
    pub addresses: Vec<NetworkAddress>,
    /// X25519 public key.
    pub tunnel_key: Vec<u8>,
}

/// What a service is on one network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FabricName {
    /// The network.
    pub network: NetworkId,
    /// Its virtual addresses; none: its names lead to its tasks.
    pub addresses: Vec<NetworkAddress>,
    /// Its further names.
    pub aliases: Vec<String>,
}

/// A service, as its clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FabricService {
    /// The service.
    pub id: ServiceId,
    /// Its name on each of its networks.
    pub name: String,
    /// One per network.
    pub names: Vec<FabricName>,
    /// Those that every node serves.
    pub ports: Vec<PublishedPort>,
}

/// A task that lives, or a plain container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FabricTask {
    /// The task.
    pub id: TaskId,
    /// Its service; a plain container has none.
    pub service: Option<ServiceId>,
    /// Its slot.
    pub slot: u32,
    /// Where it is.
    pub node: NodeId,
    /// On each of its networks; ports lead to the first.
    pub addresses: Vec<NetworkAddress>,
    /// Whether new connections may go to it.
    pub ready: bool,
    /// Those that every node serves, as its revision has them.
    pub ports: Vec<PublishedPort>,
    /// By which others find a plain container.
    pub names: Vec<String>,
}

/// What turns what a node knows into what it has to know. Nothing is in both lists of a kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FabricDiff {
    /// New or changed.
    pub nodes: Vec<FabricNode>,
    /// Gone from the cluster.
    pub removed_nodes: Vec<NodeId>,
    /// New ones; a network never changes.
    pub networks: Vec<Arc<Network>>,
    /// Gone, or of no concern to the node any more.
    pub removed_networks: Vec<NetworkId>,
    /// New or changed.
    pub services: Vec<FabricService>,
    /// Gone, or of no concern to the node any more.
    pub removed_services: Vec<ServiceId>,
    /// New or changed.
    pub tasks: Vec<FabricTask>,
    /// Ended, or of no concern to the node any more.
    pub removed_tasks: Vec<TaskId>,
}

impl FabricDiff {
    /// Whether there is nothing to send.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Everything that a node has to know.
#[must_use]
pub fn fabric(state: &State, node: &NodeId) -> FabricDiff {
    let nothing = Sight::nothing(state);
    let now = Sight::of(state, *node);
    compare(
        &nothing,
        &now,
        Touched { nodes: state.nodes().map(|node| node.id).collect(), ..Touched::default() },
    )
}

/// What a node that knows its part of `old` has to learn to know its part of `new`, a later version.
#[must_use]
pub fn fabric_diff(old: &State, new: &State, node: &NodeId) -> FabricDiff {
    let was = Sight::of(old, *node);
    let is = Sight::of(new, *node);
    let touched = Touched::since(old, new).unwrap_or_else(|| Touched::all(&was, &is));
    compare(&was, &is, touched)
}

/// What may be another thing now.
#[derive(Debug, Default)]
struct Touched {
    nodes: BTreeSet<NodeId>,
    services: BTreeSet<ServiceId>,
    tasks: BTreeSet<TaskId>,
}

impl Touched {
    /// `None` when the State does not remember that long.
    fn since(old: &State, new: &State) -> Option<Self> {
        let index = &new.index;
        let version = old.version();
        Some(Self {
            nodes: index.nodes.all_since(version)?.collect(),
            services: index.services.all_since(version)?.collect(),
            tasks: index.endpoints.all_since(version)?.collect(),
        })
    }

    fn all(was: &Sight<'_>, is: &Sight<'_>) -> Self {
        let nodes = was.state.nodes().chain(is.state.nodes()).map(|node| node.id).collect();
        let mut all = Self { nodes, ..Self::default() };
        all.add(was, was.places.iter());
        all.add(is, is.places.iter());
        all
    }

    /// Everything that is on these networks.
    fn add<'a>(&mut self, sight: &Sight<'_>, places: impl Iterator<Item = &'a NetworkId>) {
        for place in places {
            self.services.extend(sight.state.index.members.services(*place));
            self.tasks.extend(sight.state.index.members.tasks(*place));
        }
    }
}

fn compare(was: &Sight<'_>, is: &Sight<'_>, mut touched: Touched) -> FabricDiff {
    touched.add(was, was.places.difference(&is.places));
    touched.add(is, is.places.difference(&was.places));
    // A task that changes touches its node and its service, which are mostly what they were.
    if was.places == is.places {
        let same =
            |id: &NodeId| is.state.node(id).zip(was.state.node(id)).is_some_and(|(a, b)| Arc::ptr_eq(a, b));
        touched.nodes.retain(|id| !same(id));
        let same = |id: &ServiceId| {
            is.state.service(id).zip(was.state.service(id)).is_some_and(|(a, b)| Arc::ptr_eq(a, b))
        };
        touched.services.retain(|id| !same(id));
    }
    for id in &touched.nodes {
        if was.has_lost(id) != is.has_lost(id) {
            let tasks = was.state.tasks_on_node(id).chain(is.state.tasks_on_node(id));
            touched.tasks.extend(tasks.map(|task| task.id));
        }
    }
    // Whether these are in service depends on the other tasks of their services.
    touched.tasks.extend(is.state.wanted_lost_tasks().map(|task| task.id));
    let mut diff = FabricDiff::default();
    for id in touched.nodes {
        sort(was.node(&id).as_ref(), is.node(&id), id, &mut diff.nodes, &mut diff.removed_nodes);
    }
    let known = was.networks();
    let needed = is.networks();
    diff.networks = needed.difference(&known).filter_map(|id| is.state.network(id).cloned()).collect();
    diff.removed_networks = known.difference(&needed).copied().collect();
    for id in touched.services {
        sort(was.service(&id).as_ref(), is.service(&id), id, &mut diff.services, &mut diff.removed_services);
    }
    for id in touched.tasks {
        sort(was.task(&id).as_ref(), is.task(&id), id, &mut diff.tasks, &mut diff.removed_tasks);
    }
    diff
}

fn sort<K, T: PartialEq>(was: Option<&T>, is: Option<T>, id: K, update: &mut Vec<T>, remove: &mut Vec<K>) {
    match is {
        Some(is) if was != Some(&is) => update.push(is),
        None if was.is_some() => remove.push(id),
        _ => {}
    }
}

/// One version of the State, as one node sees it.
struct Sight<'a> {
    state: &'a State,
    /// Networks whose members it knows.
    places: BTreeSet<NetworkId>,
    knows_nodes: bool,
}

impl<'a> Sight<'a> {
    fn of(state: &'a State, node: NodeId) -> Self {
        let ingress = state.network_by_name(INGRESS).map(|network| network.id);
        let routed =
            state.index.members.of_routers().chain(state.auth_networks()).filter(|_| state.is_router(&node));
        let places =
            state.index.members.of_node(node).chain(routed).chain(ingress).chain([EVERYWHERE]).collect();
        Self { state, places, knows_nodes: true }
    }

    fn nothing(state: &'a State) -> Self {
        Self { state, places: BTreeSet::new(), knows_nodes: false }
    }

    fn networks(&self) -> BTreeSet<NetworkId> {
        let by_ports = self.places.contains(&EVERYWHERE).then(|| self.state.index.members.of_all_nodes());
        let mut networks = self.places.clone();
        networks.remove(&EVERYWHERE);
        networks.extend(by_ports.into_iter().flatten());
        networks
    }

    fn node(&self, id: &NodeId) -> Option<FabricNode> {
        self.state
            .node(id)
            .filter(|node| self.knows_nodes && node.number != 0)
            .map(|node| FabricNode::of(node))
    }

    fn has_lost(&self, id: &NodeId) -> bool {
        self.state.node(id).is_none_or(|node| node.status == NodeStatus::Down)
    }

    fn service(&self, id: &ServiceId) -> Option<FabricService> {
        let service = self.state.service(id)?;
        let mut places = self.state.index.places(service);
        if places.is_disjoint(&self.places) {
            return None;
        }
        places.remove(&EVERYWHERE);
        let name = |network| FabricName::of(self.state, service, network);
        Some(FabricService {
            id: *id,
            name: service.spec.name.clone(),
            names: places.into_iter().map(name).collect(),
            ports: mesh_ports(&service.spec.ports),
        })
    }

    fn task(&self, id: &TaskId) -> Option<FabricTask> {
        if let Some(container) = self.state.containers.get(id) {
            return self.places.contains(&container.network).then(|| FabricTask::from(container.as_ref()));
        }
        // Who still talks to one that was replaced because its node is silent would wait for ever; so it is as one that has ended.
        let is_there = |task: &&Arc<Task>| !self.state.is_out_of_service(task);
        let task = self.state.task(id).filter(|task| !task.held_addresses().is_empty()).filter(is_there)?;
        let served = task.spec.has_mesh_ports().then_some(EVERYWHERE);
        let mut places = task.addresses.iter().map(|held| held.network).chain(served);
        places.any(|place| self.places.contains(&place)).then(|| FabricTask::of(task))?
    }
}

fn mesh_ports(ports: &[PublishedPort]) -> Vec<PublishedPort> {
    ports.iter().filter(|port| port.is_mesh()).copied().collect()
}

impl FabricNode {
    fn of(node: &Node) -> Self {
        Self {
            id: node.id,
            number: node.number,
            data_address: node.description.data_address.clone(),
            addresses: node.addresses.clone(),
            tunnel_key: node.description.tunnel_key.clone(),
        }
    }
}

impl FabricName {
    fn of(state: &State, service: &Service, network: NetworkId) -> Self {
        let name = state.network(&network).map(|network| network.spec.name.as_str());
        let previous = service.previous.iter().flat_map(|revision| &revision.networks);
        let mut asked = service.spec.networks.iter().chain(previous);
        let aliases =
            asked.find(|asked| Some(asked.network.as_str()) == name).map(|asked| asked.aliases.clone());
        let addresses = service.addresses.iter().filter(|held| held.network == network).copied().collect();
        Self { network, addresses, aliases: aliases.unwrap_or_default() }
    }
}

impl FabricTask {
    fn of(task: &Task) -> Option<Self> {
        Some(Self {
            id: task.id,
            service: Some(task.service),
            slot: task.slot,
            node: task.node?,
            addresses: task.addresses.clone(),
            ready: task.takes_connections(),
            ports: mesh_ports(&task.spec.ports),
            names: Vec::new(),
        })
    }
}

impl From<&AttachedContainer> for FabricTask {
    fn from(container: &AttachedContainer) -> Self {
        Self {
            id: container.id,
            service: None,
            slot: 0,
            node: container.node,
            addresses: container.addresses.clone(),
            ready: true,
            ports: Vec::new(),
            names: container.names.clone(),
        }
    }
}
