//! The secondary indexes of the State: names, ports, relations, usage of nodes, and what was touched when.
//!
//! All of them are derived from the tables and can be rebuilt from them.

mod held;
mod members;
mod touches;

use std::collections::BTreeSet;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use crate::ids::{FileId, NetworkId, NodeId, ServiceId, TaskId};
use crate::object::{
    AttachedContainer, Network, NetworkAddress, Node, NodeStatus, STACK_LABEL, Service, Task,
};
use crate::resources::Resources;
use crate::spec::network::INGRESS;
use crate::spec::{FileKind, PublishedPort};
use crate::time::Timestamp;

pub(crate) use self::{
    held::Held,
    members::{EVERYWHERE, Member, Members},
    touches::Touches,
};

/// What the unfinished tasks on a node hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Sum of their reservations.
    pub reserved: Resources,
    /// Their number.
    pub tasks: u32,
}

/// Everything that is looked up other than by id.
#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    /// When tokens expire, and their hashes: many may be made while old ones are forgotten.
    pub(crate) token_ends: RedBlackTreeSetSync<(Timestamp, String)>,
    pub(crate) node_names: RedBlackTreeMapSync<String, NodeId>,
    pub(crate) node_numbers: RedBlackTreeMapSync<u16, NodeId>,
    /// Nodes that are down.
    pub(crate) down: RedBlackTreeSetSync<NodeId>,
    /// The version of the last write to any node itself.
    pub(crate) nodes_version: u64,
    /// The version of the last write to any service itself.
    pub(crate) services_version: u64,
    /// Services by the name in their stack label.
    pub(crate) stack_services: RedBlackTreeSetSync<(String, ServiceId)>,
    /// Tasks that were told to stop, and may still write to a mount.
    pub(crate) stopping_writers: RedBlackTreeSetSync<(NodeId, TaskId)>,
    /// Service's name, slot, and the key of a volume that belongs to that slot.
    pub(crate) slot_volumes: RedBlackTreeSetSync<(String, u32, (String, String))>,
    /// Services that have a task on every node.
    pub(crate) global: RedBlackTreeSetSync<ServiceId>,
    /// Services that have routes.
    pub(crate) routed: RedBlackTreeSetSync<ServiceId>,
    /// How many routes name each service for their forward authentication.
    pub(crate) auth_services: RedBlackTreeMapSync<String, u32>,
    /// See [`crate::State::routing_version`].
    pub(crate) routing: u64,
    pub(crate) service_names: RedBlackTreeMapSync<String, ServiceId>,
    pub(crate) network_names: RedBlackTreeMapSync<String, NetworkId>,
    pub(crate) file_names: RedBlackTreeMapSync<(FileKind, String), FileId>,
    pub(crate) ports: RedBlackTreeSetSync<(PublishedPort, ServiceId)>,
    /// Ports of a node itself, by the task that has them.
    pub(crate) host_ports: RedBlackTreeSetSync<(NodeId, TaskId, PublishedPort)>,
    /// Tasks that have generic resources of their node.
    pub(crate) generic: RedBlackTreeSetSync<(NodeId, TaskId)>,
    pub(crate) service_tasks: RedBlackTreeSetSync<(ServiceId, u32, TaskId)>,
    pub(crate) node_tasks: RedBlackTreeSetSync<(NodeId, TaskId)>,
    pub(crate) node_containers: RedBlackTreeSetSync<(NodeId, TaskId)>,
    pub(crate) unplaced: RedBlackTreeSetSync<(ServiceId, u32, TaskId)>,
    pub(crate) usage: RedBlackTreeMapSync<NodeId, Usage>,
    pub(crate) services: Touches<ServiceId>,
    pub(crate) nodes: Touches<NodeId>,
    pub(crate) placement: u64,
    /// When a cluster volume changed last.
    pub(crate) cluster_volumes: u64,
    pub(crate) held: Held,
    pub(crate) members: Members,
    pub(crate) networks: Touches<NetworkId>,
    /// Tasks that have addresses, touched when they get them and when connections begin or cease to go to them.
    pub(crate) endpoints: Touches<TaskId>,
}

/// The ports a service holds: those it publishes, and those it would return to.
pub(crate) fn ports_held(service: &Service) -> impl Iterator<Item = PublishedPort> + '_ {
    service.templates().flat_map(|template| template.ports.iter().copied())
}

/// The ports that only the task's own node serves.
fn host_ports(task: &Task) -> impl Iterator<Item = PublishedPort> + '_ {
    task.spec.ports.iter().filter(|port| !port.is_mesh()).copied()
}

/// A task's key in [`Index::stopping_writers`], if it belongs there.
fn stopping_writer(task: &Task) -> Option<(NodeId, TaskId)> {
    let has_mounts = !task.spec.options.mounts.is_empty() || !task.slot_volumes.is_empty();
    (has_mounts && task.holds_resources() && !task.is_wanted()).then_some((task.node?, task.id))
}

impl Index {
    /// Of a State that is read from a dump of this version.
    pub(crate) fn read(version: u64) -> Self {
        Self {
            services: Touches::read(version),
            nodes: Touches::read(version),
            networks: Touches::read(version),
            endpoints: Touches::read(version),
            ..Self::default()
        }
    }

    pub(crate) fn touch_service(&mut self, id: ServiceId, version: u64) {
        self.services.touch(id, version);
    }

    pub(crate) fn forget_service(&mut self, id: &ServiceId, version: u64) {
        self.services.remove(id, version);
    }

    /// The network that everything is on that names none.
    pub(crate) fn ingress(&self) -> Option<NetworkId> {
        self.network_names.get(INGRESS).copied()
    }

    pub(crate) fn network_added(&mut self, network: &Network, version: u64) {
        self.network_names.insert_mut(network.spec.name.clone(), network.id);
        if network.spec.is_ingress() {
            self.network_names.insert_mut(INGRESS.to_owned(), network.id);
        }
        for reserved in network.reserved() {
            self.held.hold(&reserved);
        }
        if network.spec.attachable {
            self.members.offer(network.id, true);
        }
        self.networks.touch(network.id, version);
        self.placement = version;
    }

    pub(crate) fn network_removed(&mut self, network: &Network, version: u64) {
        self.network_names.remove_mut(&network.spec.name);
        if network.spec.is_ingress() {
            self.network_names.remove_mut(INGRESS);
        }
        for reserved in network.reserved() {
            self.held.release(&reserved);
        }
        if network.spec.attachable {
            self.members.offer(network.id, false);
        }
        self.networks.remove(&network.id, version);
    }

    /// The networks that tasks of a service are on, or would return to, and [`EVERYWHERE`] if it has mesh ports.
    pub(crate) fn places(&self, service: &Service) -> BTreeSet<NetworkId> {
        let mut places = BTreeSet::new();
        for revision in service.templates() {
            if revision.networks.is_empty() {
                places.extend(self.ingress());
            }
            places.extend(&revision.networks);
            if revision.has_mesh_ports() {
                places.insert(EVERYWHERE);
            }
        }
        places
    }

    /// A plain container joined a network, or left it.
    pub(crate) fn container_changed(&mut self, container: &AttachedContainer, joins: bool, version: u64) {
        let key = (container.node, container.id);
        if joins {
            self.exchange(&[], &container.addresses, version);
            self.members.join(&Member::from(container));
            self.node_containers.insert_mut(key);
            self.endpoints.touch(container.id, version);
        } else {
            self.exchange(&container.addresses, &[], version);
            self.members.leave(&Member::from(container));
            self.node_containers.remove_mut(&key);
            self.endpoints.remove(&container.id, version);
        }
    }

    fn exchange(&mut self, old: &[NetworkAddress], new: &[NetworkAddress], version: u64) {
        if old == new {
            return;
        }
        old.iter().for_each(|held| self.held.release(held));
        new.iter().for_each(|held| self.held.hold(held));
        if !old.is_empty() {
            self.placement = version;
        }
    }

    pub(crate) fn node_changed(&mut self, old: Option<&Node>, new: &Node, version: u64) {
        if let Some(old) = old {
            self.node_names.remove_mut(&old.name);
            self.node_numbers.remove_mut(&old.number);
        }
        self.exchange(old.map_or(&[], |node| &node.addresses), &new.addresses, version);
        self.node_names.insert_mut(new.name.clone(), new.id);
        if new.number != 0 {
            self.node_numbers.insert_mut(new.number, new.id);
        }
        if new.status == NodeStatus::Down {
            self.down.insert_mut(new.id);
        } else {
            self.down.remove_mut(&new.id);
        }
        self.nodes.touch(new.id, version);
        self.nodes_changed(version);
    }

    pub(crate) fn node_removed(&mut self, old: &Node, version: u64) {
        self.node_names.remove_mut(&old.name);
        self.node_numbers.remove_mut(&old.number);
        self.exchange(&old.addresses, &[], version);
        self.usage.remove_mut(&old.id);
        self.down.remove_mut(&old.id);
        self.nodes.remove(&old.id, version);
        self.nodes_changed(version);
    }

    /// Waiting tasks may have a place now, and services with a task on every node another number of them.
    fn nodes_changed(&mut self, version: u64) {
        self.nodes_version = version;
        self.routing = version;
        self.placement = version;
        for service in self.global.iter() {
            self.services.touch(*service, version);
        }
    }

    pub(crate) fn service_added(&mut self, service: &Service, version: u64) {
        self.route(service, true, version);
        self.services_version = version;
        if let Some(stack) = service.spec.labels.get(STACK_LABEL) {
            self.stack_services.insert_mut((stack.clone(), service.id));
        }
        self.service_names.insert_mut(service.spec.name.clone(), service.id);
        for port in ports_held(service) {
            self.ports.insert_mut((port, service.id));
        }
        if service.spec.mode.is_global() {
            self.global.insert_mut(service.id);
        }
        // Where its tasks may go is said by the service.
        self.placement = version;
        self.exchange(&[], &service.addresses, version);
        self.members.add_service(service.id, self.places(service).into_iter());
        self.services.touch(service.id, version);
    }

    pub(crate) fn service_removed(&mut self, service: &Service, version: u64) {
        self.route(service, false, version);
        self.services_version = version;
        if let Some(stack) = service.spec.labels.get(STACK_LABEL) {
            self.stack_services.remove_mut(&(stack.clone(), service.id));
        }
        self.service_names.remove_mut(&service.spec.name);
        for port in ports_held(service) {
            self.ports.remove_mut(&(port, service.id));
        }
        self.global.remove_mut(&service.id);
        self.exchange(&service.addresses, &[], version);
        self.members.remove_service(service.id, self.places(service).into_iter());
    }

    /// A service with routes comes or goes, and with it the networks by which routers reach its tasks.
    fn route(&mut self, service: &Service, comes: bool, version: u64) {
        if service.spec.routes.is_empty() {
            return;
        }
        self.routing = version;
        if comes {
            self.routed.insert_mut(service.id);
        } else {
            self.routed.remove_mut(&service.id);
        }
        for network in service.templates().filter_map(|template| template.networks.first()) {
            self.members.route(*network, comes);
        }
        for (name, _) in service.spec.routes.iter().filter_map(crate::object::routing::auth_service) {
            let count = self.auth_services.get(name).copied().unwrap_or(0);
            match if comes { count + 1 } else { count.saturating_sub(1) } {
                0 => _ = self.auth_services.remove_mut(name),
                count => self.auth_services.insert_mut(name.to_owned(), count),
            }
        }
    }

    /// Moves a task from what it was (`None`: new) to what it is (`None`: gone).
    pub(crate) fn task_changed(&mut self, old: Option<&Task>, new: Option<&Task>, version: u64) {
        let Some(task) = new.or(old) else { return };
        let key = (task.service, task.slot, task.id);
        match (old, new) {
            (None, Some(_)) => self.service_tasks.insert_mut(key),
            (Some(_), None) => {
                self.service_tasks.remove_mut(&key);
            }
            _ => {}
        }
        let was = old.is_some_and(Task::is_unplaced);
        let is = new.is_some_and(Task::is_unplaced);
        if was != is {
            if is {
                self.unplaced.insert_mut(key);
                self.placement = version;
            } else {
                self.unplaced.remove_mut(&key);
            }
        }
        let from = old.and_then(|t| t.node);
        let to = new.and_then(|t| t.node);
        if from != to {
            if let Some(node) = from {
                self.node_tasks.remove_mut(&(node, task.id));
            }
            if let Some(node) = to {
                self.node_tasks.insert_mut((node, task.id));
            }
        }
        if self.routed.contains(&task.service) || self.auth_services.contains_key(&task.spec.service_name) {
            self.routing = version;
        }
        if let Some(key) = old.and_then(stopping_writer) {
            self.stopping_writers.remove_mut(&key);
        }
        if let Some(key) = new.and_then(stopping_writer) {
            self.stopping_writers.insert_mut(key);
        }
        self.hold(old, new, version);
        self.attach(old, new, version);
        for node in [from, to].into_iter().flatten() {
            self.nodes.touch(node, version);
        }
        self.services.touch(task.service, version);
    }

    /// What follows from the addresses of a task. It gets them once, and loses them once.
    fn attach(&mut self, old: Option<&Task>, new: Option<&Task>, version: u64) {
        let old = old.filter(|task| !task.held_addresses().is_empty());
        let new = new.filter(|task| !task.held_addresses().is_empty());
        match (old, new) {
            (None, None) => {}
            (Some(old), Some(new)) => {
                let told = |task: &Task| {
                    [task.takes_connections(), task.is_starting(), task.awaits_port(), task.is_draining]
                };
                if told(old) != told(new) {
                    self.endpoints.touch(new.id, version);
                }
            }
            (None, Some(new)) => {
                self.exchange(&[], &new.addresses, version);
                self.members.join(&Member::from(new));
                self.endpoints.touch(new.id, version);
            }
            (Some(old), None) => {
                self.exchange(&old.addresses, &[], version);
                self.members.leave(&Member::from(old));
                self.endpoints.remove(&old.id, version);
            }
        }
    }

    fn hold(&mut self, old: Option<&Task>, new: Option<&Task>, version: u64) {
        let old = old.filter(|t| t.holds_resources());
        let new = new.filter(|t| t.holds_resources());
        if old.map(|t| t.node) == new.map(|t| t.node) {
            return;
        }
        if let Some((task, node)) = old.and_then(|t| Some((t, t.node?))) {
            let mut usage = self.usage.get(&node).copied().unwrap_or_default();
            usage.reserved = usage.reserved.minus(task.spec.container.reservations);
            usage.tasks = usage.tasks.saturating_sub(1);
            self.usage.insert_mut(node, usage);
            for port in host_ports(task) {
                self.host_ports.remove_mut(&(node, task.id, port));
            }
            self.generic.remove_mut(&(node, task.id));
            self.placement = version;
        }
        if let Some((task, node)) = new.and_then(|t| Some((t, t.node?))) {
            let mut usage = self.usage.get(&node).copied().unwrap_or_default();
            usage.reserved = usage.reserved.plus(task.spec.container.reservations);
            usage.tasks = usage.tasks.saturating_add(1);
            self.usage.insert_mut(node, usage);
            host_ports(task).for_each(|port| self.host_ports.insert_mut((node, task.id, port)));
            if !task.generic.is_empty() {
                self.generic.insert_mut((node, task.id));
            }
        }
    }
}
