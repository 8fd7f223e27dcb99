//! The cluster's networks as one node has to know them: where packets for tasks on other nodes go, what the names on its
//! networks lead to, and what is behind the ports that every node serves.
//!
//! A node knows the networks that its tasks are on, `ingress`, those by which published ports lead to tasks, and those that
//! its plain containers may join. It knows the services and tasks that are on one of the first two kinds, or that every
//! node has to lead to. A node that serves routes knows the networks by which they lead to tasks as if it had a task there.
//!
//! What changed between two versions of the State is found once for all nodes, from what was touched, and is sorted by
//! network. A node's share then costs no more than what changed on its own networks, however large the cluster is.

mod node;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use container_spec::placeholder;
use container_spec::task::STACK_LABEL;

use super::underlay::Underlay;
use crate::ids::{NetworkId, NodeId, ServiceId, TaskId};
use crate::object::{AttachedContainer, Network, NetworkAddress, NodeStatus, Service, Task};
use crate::spec::PublishedPort;
use crate::spec::network::INGRESS;
use crate::state::{EVERYWHERE, State};

pub use self::node::FabricNode;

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
    /// `PROJECT-SERVICE`, by which Compose names its containers; empty outside of stacks.
    pub compose_name: String,
    /// See [`crate::ServiceSpec::may_sleep`].
    pub may_sleep: bool,
    /// See [`State::is_team_service`].
    pub is_team: bool,
    /// What the services that a team's tasks reach on the ingress network have in common with theirs.
    pub group: String,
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
    /// Of a task that has another than its short ID.
    pub hostname: String,
    /// See [`Task::is_starting`].
    pub is_starting: bool,
    /// See [`Task::is_draining`].
    pub is_draining: bool,
    /// See [`Task::awaits_port`].
    pub awaits_port: bool,
}

/// What turns what a node knows into what it has to know. Nothing is in both lists of a kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FabricDiff {
    /// `None`: as before.
    pub underlay: Option<Underlay>,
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
    let nodes = state.nodes().filter_map(|node| fabric_node(state, &node.id)).collect();
    let nothing = Sight { state, places: BTreeSet::new() };
    FabricChanges { underlay: Some(Underlay::of(state)), nodes, ..FabricChanges::default() }
        .compare(&nothing, &Sight::of(state, *node))
}

/// What changed between two versions of the State, for all nodes.
#[derive(Debug, Default)]
pub struct FabricChanges {
    underlay: Option<Underlay>,
    nodes: Vec<FabricNode>,
    removed_nodes: Vec<NodeId>,
    services: BTreeMap<NetworkId, Vec<ServiceId>>,
    /// `None`: it has ended.
    tasks: BTreeMap<NetworkId, Vec<(TaskId, Option<FabricTask>)>>,
}

impl FabricChanges {
    /// From `old` to `new`, a later version.
    #[must_use]
    pub fn between(old: &State, new: &State) -> Self {
        let mut touched = Touched::since(old, new).unwrap_or_else(|| Touched::all([old, new]));
        let mut changes = Self::default();
        // A task that changes touches its node and its service, which are mostly what they were.
        touched.nodes.retain(|id| !is_same(old.node(id), new.node(id)));
        if !touched.nodes.is_empty() || !is_same(old.cluster.as_ref(), new.cluster.as_ref()) {
            changes.underlay = Some(Underlay::of(new)).filter(|underlay| *underlay != Underlay::of(old));
        }
        for id in touched.nodes {
            sort(
                fabric_node(old, &id).as_ref(),
                fabric_node(new, &id),
                id,
                &mut changes.nodes,
                &mut changes.removed_nodes,
            );
            if is_lost(old, &id) != is_lost(new, &id) {
                touched
                    .tasks
                    .extend(old.tasks_on_node(&id).chain(new.tasks_on_node(&id)).map(|task| task.id));
            }
        }
        touched.services.retain(|id| !is_same(old.service(id), new.service(id)));
        if !old.has_same_teams(new) {
            touched.services.extend(new.services.keys());
        }
        for id in touched.services {
            let versions = [old, new].map(|state| fabric_service(state, &id));
            if versions[0] != versions[1] {
                for place in versions.into_iter().flatten().flat_map(|(_, places)| places) {
                    changes.services.entry(place).or_default().push(id);
                }
            }
        }
        // Whether these are in service depends on the other tasks of their services.
        touched.tasks.extend(old.wanted_lost_tasks().chain(new.wanted_lost_tasks()).map(|task| task.id));
        for id in touched.tasks {
            let was = fabric_task(old, &id);
            let is = fabric_task(new, &id);
            let changed = is.as_ref().or(was.as_ref()).filter(|_| was != is);
            for place in changed.into_iter().flat_map(FabricTask::places).collect::<BTreeSet<_>>() {
                changes.tasks.entry(place).or_default().push((id, is.clone()));
            }
        }
        changes
    }

    /// What a node that knows its part of `old` has to learn. The two States are those given to [`Self::between`].
    #[must_use]
    pub fn for_node(&self, old: &State, new: &State, node: &NodeId) -> FabricDiff {
        self.compare(&Sight::of(old, *node), &Sight::of(new, *node))
    }

    fn compare(&self, was: &Sight<'_>, is: &Sight<'_>) -> FabricDiff {
        let known = was.networks();
        let needed = is.networks();
        let mut diff = FabricDiff {
            underlay: self.underlay.clone(),
            nodes: self.nodes.clone(),
            removed_nodes: self.removed_nodes.clone(),
            networks: needed.difference(&known).filter_map(|id| is.state.network(id).cloned()).collect(),
            removed_networks: known.difference(&needed).copied().collect(),
            ..FabricDiff::default()
        };
        let kept = || was.places.intersection(&is.places);
        // All members of a network that the node leaves or joins are compared.
        let moved = || {
            let left = was.places.difference(&is.places).map(|place| (&was.state.index.members, *place));
            left.chain(is.places.difference(&was.places).map(|place| (&is.state.index.members, *place)))
        };
        let services = kept().filter_map(|place| self.services.get(place)).flatten().copied();
        for id in services
            .chain(moved().flat_map(|(members, place)| members.services(place)))
            .collect::<BTreeSet<_>>()
        {
            sort(
                was.service(&id).as_ref(),
                is.service(&id),
                id,
                &mut diff.services,
                &mut diff.removed_services,
            );
        }
        let changed = kept().filter_map(|place| self.tasks.get(place)).flatten();
        let changed: BTreeMap<_, _> = changed.map(|(id, task)| (*id, task)).collect();
        let others = moved().flat_map(|(members, place)| members.tasks(place));
        for id in others.filter(|id| !changed.contains_key(id)).collect::<BTreeSet<_>>() {
            sort(was.task(&id).as_ref(), is.task(&id), id, &mut diff.tasks, &mut diff.removed_tasks);
        }
        for (id, task) in changed {
            match task {
                Some(task) => diff.tasks.push(task.clone()),
                None => diff.removed_tasks.push(id),
            }
        }
        diff
    }
}

/// What may be another thing now.
#[derive(Debug)]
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

    fn all(states: [&State; 2]) -> Self {
        Self {
            nodes: states.iter().flat_map(|state| state.nodes.keys()).copied().collect(),
            services: states.iter().flat_map(|state| state.services.keys()).copied().collect(),
            tasks: states.iter().flat_map(|state| state.index.endpoints.keys()).copied().collect(),
        }
    }
}

fn is_same<T>(old: Option<&Arc<T>>, new: Option<&Arc<T>>) -> bool {
    old.zip(new).is_some_and(|(old, new)| Arc::ptr_eq(old, new))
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
}

impl<'a> Sight<'a> {
    fn of(state: &'a State, node: NodeId) -> Self {
        let ingress = state.network_by_name(INGRESS).map(|network| network.id);
        let routed =
            state.index.members.of_routers().chain(state.auth_networks()).filter(|_| state.is_router(&node));
        let places =
            state.index.members.of_node(node).chain(routed).chain(ingress).chain([EVERYWHERE]).collect();
        Self { state, places }
    }

    fn networks(&self) -> BTreeSet<NetworkId> {
        let by_ports = self.places.contains(&EVERYWHERE).then(|| self.state.index.members.of_all_nodes());
        let mut networks = self.places.clone();
        networks.remove(&EVERYWHERE);
        networks.extend(by_ports.into_iter().flatten());
        networks
    }

    fn service(&self, id: &ServiceId) -> Option<FabricService> {
        let places = self.state.index.places(self.state.service(id)?);
        if places.is_disjoint(&self.places) {
            return None;
        }
        fabric_service(self.state, id).map(|(service, _)| service)
    }

    fn task(&self, id: &TaskId) -> Option<FabricTask> {
        if self.places.is_empty() {
            return None;
        }
        fabric_task(self.state, id).filter(|task| task.places().any(|place| self.places.contains(&place)))
    }
}

fn is_lost(state: &State, id: &NodeId) -> bool {
    state.node(id).is_none_or(|node| node.status == NodeStatus::Down)
}

fn fabric_node(state: &State, id: &NodeId) -> Option<FabricNode> {
    state.node(id).filter(|node| node.number != 0).map(|node| FabricNode::of(node))
}

/// A service, and the networks whose nodes know it.
fn fabric_service(state: &State, id: &ServiceId) -> Option<(FabricService, BTreeSet<NetworkId>)> {
    let service = state.service(id)?;
    let places = state.index.places(service);
    let networks = places.iter().filter(|place| **place != EVERYWHERE);
    let names = networks.map(|network| FabricName::of(state, service, *network)).collect();
    let ports = mesh_ports(&service.spec.ports);
    let spec = &service.spec;
    let in_project = spec.labels.get(STACK_LABEL).zip(spec.compose.as_ref());
    let compose_name =
        in_project.map(|(stack, compose)| format!("{stack}-{}", compose.name)).unwrap_or_default();
    Some((
        FabricService {
            id: *id,
            name: spec.name.clone(),
            names,
            ports,
            compose_name,
            may_sleep: spec.may_sleep(),
            is_team: state.is_team_service(service),
            group: service.spec.stack().to_owned(),
        },
        places,
    ))
}

fn fabric_task(state: &State, id: &TaskId) -> Option<FabricTask> {
    if let Some(container) = state.containers.get(id) {
        return Some(FabricTask::from(container.as_ref()));
    }
    // Who still talks to one that was replaced because its node is silent would wait for ever; so it is as one that has ended.
    let is_there = |task: &&Arc<Task>| !task.held_addresses().is_empty() && !state.is_out_of_service(task);
    FabricTask::of(state, state.task(id).filter(is_there)?)
}

/// As its agent fills it in.
fn hostname(state: &State, task: &Task) -> String {
    let mut name = task.spec.container.hostname.clone();
    if name.contains("{{")
        && let Some(node) = task.node.and_then(|id| state.node(&id))
    {
        let values = [
            (".Service.ID", task.service.to_string()),
            (".Service.Name", task.spec.service_name.clone()),
            (".Node.ID", node.id.to_string()),
            (".Node.Hostname", node.name.clone()),
            (".Task.ID", task.id.to_string()),
            (".Task.Name", format!("{}.{}", task.name(), task.id)),
            (".Task.Slot", task.slot.to_string()),
        ];
        placeholder::fill(&mut name, &values);
    }
    name
}

fn mesh_ports(ports: &[PublishedPort]) -> Vec<PublishedPort> {
    ports.iter().filter(|port| port.is_mesh()).copied().collect()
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
    /// The networks whose nodes know it. They stay the same all its life.
    fn places(&self) -> impl Iterator<Item = NetworkId> {
        self.addresses.iter().map(|held| held.network).chain((!self.ports.is_empty()).then_some(EVERYWHERE))
    }

    fn of(state: &State, task: &Task) -> Option<Self> {
        Some(Self {
            id: task.id,
            service: Some(task.service),
            slot: task.slot,
            node: task.node?,
            addresses: task.addresses.clone(),
            ready: task.takes_connections(),
            ports: mesh_ports(&task.spec.ports),
            names: Vec::new(),
            hostname: hostname(state, task),
            is_starting: task.is_starting(),
            is_draining: task.is_draining,
            awaits_port: task.awaits_port(),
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
            hostname: String::new(),
            is_starting: false,
            is_draining: false,
            awaits_port: false,
        }
    }
}
