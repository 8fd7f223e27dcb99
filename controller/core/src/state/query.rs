//! Reading the State: by id, by name, by relation, and by what was touched since a version.

use std::sync::Arc;

use crate::ids::{FileId, NetworkId, NodeId, ServiceId, TaskId, UserId};
use crate::object::{
    AttachedContainer, AuditEntry, Cluster, Controller, File, Network, Node, NodeStatus, Service, Task,
    Token, User,
};
use crate::spec::{FileKind, PublishedPort};
use crate::state::{State, Usage};
use crate::time::Timestamp;

impl State {
    /// Grows with every command that changed something.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Seal of the last plan that was carried out; 0 before the first.
    #[must_use]
    pub fn plan_seal(&self) -> u64 {
        self.plan_seal
    }

    /// The newest time that anything is counted from; a leader's [`crate::Clock`] is never behind it.
    #[must_use]
    pub fn time(&self) -> Timestamp {
        self.time
    }

    /// The cluster, once it is made.
    #[must_use]
    pub fn cluster(&self) -> Option<&Cluster> {
        self.cluster.as_deref()
    }

    /// A join token by the hash of its secret, expired or not.
    #[must_use]
    pub fn token(&self, hash: &str) -> Option<&Arc<Token>> {
        self.tokens.get(hash)
    }

    /// A controller by its number.
    #[must_use]
    pub fn controller(&self, number: u64) -> Option<&Arc<Controller>> {
        self.controllers.get(&number)
    }

    /// Whether a controller had this number and has left.
    #[must_use]
    pub fn controller_left(&self, number: u64) -> bool {
        number <= self.last_controller && self.controller(number).is_none()
    }

    /// The highest number that a controller has had.
    #[must_use]
    pub fn last_controller(&self) -> u64 {
        self.last_controller
    }

    /// The controller that a node's agent runs.
    #[must_use]
    pub fn controller_run_by(&self, node: &NodeId) -> Option<&Arc<Controller>> {
        self.controllers().find(|controller| controller.node.as_ref() == Some(node))
    }

    /// All controllers, by number.
    pub fn controllers(&self) -> impl Iterator<Item = &Arc<Controller>> {
        self.controllers.values()
    }

    /// A node by id.
    #[must_use]
    pub fn node(&self, id: &NodeId) -> Option<&Arc<Node>> {
        self.nodes.get(id)
    }

    /// A node by its unique name.
    #[must_use]
    pub fn node_by_name(&self, name: &str) -> Option<&Arc<Node>> {
        self.index.node_names.get(name).and_then(|id| self.nodes.get(id))
    }

    /// A node by its number, which is the slot of tasks of global services there.
    #[must_use]
    pub fn node_by_number(&self, number: u32) -> Option<&Arc<Node>> {
        let number = u16::try_from(number).ok()?;
        self.index.node_numbers.get(&number).and_then(|id| self.nodes.get(id))
    }

    /// All nodes, by id.
    pub fn nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.values()
    }

    /// Checks a removal before it is proposed; old logs hold removals that this would refuse. A last manager whose agent
    /// is gone can be removed by force, so that its host can join again under its name.
    pub fn check_node_removal(&self, node: &Node, force: bool) -> Result<(), crate::Refusal> {
        let is_last = node.is_manager && !self.nodes().any(|other| other.is_manager && other.id != node.id);
        if is_last && (node.is_ready() || !force) {
            return Err(crate::Refusal::LastManager { name: node.name.clone() });
        }
        Ok(())
    }

    /// A service by id.
    #[must_use]
    pub fn service(&self, id: &ServiceId) -> Option<&Arc<Service>> {
        self.services.get(id)
    }

    /// A service by its unique name.
    #[must_use]
    pub fn service_by_name(&self, name: &str) -> Option<&Arc<Service>> {
        self.index.service_names.get(name).and_then(|id| self.services.get(id))
    }

    /// All services, by id.
    pub fn services(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.services.values()
    }

    /// The service whose published ports leave no room for this one of service `id`.
    #[must_use]
    pub fn port_conflict(&self, id: &ServiceId, port: &PublishedPort) -> Option<&Arc<Service>> {
        let mut others = self.index.ports.iter().filter(|(_, holder)| holder != id);
        others.find(|(held, _)| held.excludes(port)).and_then(|(_, holder)| self.services.get(holder))
    }

    /// A secret or config by id.
    #[must_use]
    pub fn file(&self, id: &FileId) -> Option<&Arc<File>> {
        self.files.get(id)
    }

    /// A secret or config by its name, which is unique among those of its kind.
    #[must_use]
    pub fn file_by_name(&self, kind: FileKind, name: &str) -> Option<&Arc<File>> {
        self.index.file_names.get(&(kind, name.to_owned())).and_then(|id| self.files.get(id))
    }

    /// All secrets and configs, by id.
    pub fn files(&self) -> impl Iterator<Item = &Arc<File>> {
        self.files.values()
    }

    /// A user by the id in certificates.
    #[must_use]
    pub fn user(&self, id: &UserId) -> Option<&Arc<User>> {
        self.users.get(id)
    }

    /// A user by name.
    #[must_use]
    pub fn user_by_name(&self, name: &str) -> Option<&Arc<User>> {
        self.users.values().find(|user| user.name == name)
    }

    /// All users, by id.
    pub fn users(&self) -> impl Iterator<Item = &Arc<User>> {
        self.users.values()
    }

    /// What people did, the newest first.
    pub fn audit(&self) -> impl Iterator<Item = &Arc<AuditEntry>> {
        self.audit.entries().rev()
    }

    /// A network by id.
    #[must_use]
    pub fn network(&self, id: &NetworkId) -> Option<&Arc<Network>> {
        self.networks.get(id)
    }

    /// A network by its unique name.
    #[must_use]
    pub fn network_by_name(&self, name: &str) -> Option<&Arc<Network>> {
        self.index.network_names.get(name).and_then(|id| self.networks.get(id))
    }

    /// All networks, by id.
    pub fn networks(&self) -> impl Iterator<Item = &Arc<Network>> {
        self.networks.values()
    }

    /// The services on a network: whose tasks are on it, or may return to it.
    pub fn services_on_network(&self, id: &NetworkId) -> impl Iterator<Item = &Arc<Service>> + use<'_> {
        self.index.members.services(*id).filter_map(|service| self.services.get(&service))
    }

    /// The tasks that have an address on a network.
    pub fn tasks_on_network(&self, id: &NetworkId) -> impl Iterator<Item = &Arc<Task>> + use<'_> {
        self.index.members.tasks(*id).filter_map(|task| self.tasks.get(&task))
    }

    /// The plain containers that have an address on a network.
    pub fn containers_on_network(
        &self,
        id: &NetworkId,
    ) -> impl Iterator<Item = &Arc<AttachedContainer>> + use<'_> {
        self.index.members.tasks(*id).filter_map(|container| self.containers.get(&container))
    }

    /// The plain containers of a node that have addresses on networks of the cluster.
    pub fn containers_on_node(&self, id: &NodeId) -> impl Iterator<Item = &Arc<AttachedContainer>> + use<'_> {
        let range = (*id, TaskId::MIN)..=(*id, TaskId::MAX);
        self.index.node_containers.range(range).filter_map(|(_, container)| self.containers.get(container))
    }

    /// A task by id.
    #[must_use]
    pub fn task(&self, id: &TaskId) -> Option<&Arc<Task>> {
        self.tasks.get(id)
    }

    /// All tasks, by id.
    pub fn tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.values()
    }

    /// The tasks of a service, history included, by slot; also after the service was removed.
    pub fn tasks_of_service(&self, id: &ServiceId) -> impl Iterator<Item = &Arc<Task>> + use<'_> {
        let range = (*id, 0, TaskId::MIN)..=(*id, u32::MAX, TaskId::MAX);
        self.index.service_tasks.range(range).filter_map(|(_, _, task)| self.tasks.get(task))
    }

    /// The tasks in one slot of a service, history included.
    pub fn tasks_in_slot(&self, id: &ServiceId, slot: u32) -> impl Iterator<Item = &Arc<Task>> + use<'_> {
        let range = (*id, slot, TaskId::MIN)..=(*id, slot, TaskId::MAX);
        self.index.service_tasks.range(range).filter_map(|(_, _, task)| self.tasks.get(task))
    }

    /// The tasks placed on a node, finished ones included.
    pub fn tasks_on_node(&self, id: &NodeId) -> impl Iterator<Item = &Arc<Task>> + use<'_> {
        let range = (*id, TaskId::MIN)..=(*id, TaskId::MAX);
        self.index.node_tasks.range(range).filter_map(|(_, task)| self.tasks.get(task))
    }

    /// The tasks on a node that were told to stop, and may still write to a mount.
    pub(crate) fn stopping_writers(&self, id: &NodeId) -> impl Iterator<Item = &Arc<Task>> + use<'_> {
        let range = (*id, TaskId::MIN)..=(*id, TaskId::MAX);
        self.index.stopping_writers.range(range).filter_map(|(_, task)| self.tasks.get(task))
    }

    /// The tasks whose service was removed.
    pub(crate) fn tasks_of_removed_services(&self) -> impl Iterator<Item = &Arc<Task>> {
        // A removed service stays among the touched ones for as long as it has tasks.
        let count = self.index.services.size().saturating_sub(self.services.size());
        let removed = self.services_touched_since(0).filter(|id| self.service(id).is_none());
        removed.take(count).flat_map(|id| self.tasks_of_service(&id))
    }

    /// Whether a task was placed on a node that is down or gone, so that nothing more is heard of it.
    #[must_use]
    pub fn is_lost(&self, task: &Task) -> bool {
        task.node.is_some_and(|id| self.node(&id).is_none_or(|node| node.status == NodeStatus::Down))
    }

    /// Whether an exit with code 0 is the end of a task's work: its service is being deployed, or it ended so before.
    pub(crate) fn may_complete(&self, task: &Task) -> bool {
        let Some(service) = self.service(&task.service).filter(|service| service.spec.restart.may_complete)
        else {
            return false;
        };
        let rollout = self.stack_of(&task.spec.container).and_then(|stack| stack.rollout.as_ref());
        rollout.is_some_and(|rollout| rollout.applied.contains_key(&service.spec.name))
            || self.tasks_in_slot(&task.service, task.slot).any(|earlier| earlier.is_done)
    }

    /// Whether an exit with code 0 is the end of a task's work although its deploy is over, as under Compose. It is not for a
    /// server, nor where the file relies on Swarm's restarts.
    pub(crate) fn may_complete_later(&self, task: &Task) -> bool {
        let Some(service) = self.service(&task.service) else { return false };
        let spec = &service.spec;

        let is_server = !spec.ports.is_empty() || !spec.routes.is_empty() || spec.has_health_check();
        let is_for_swarm = spec.mode.is_global()
            || spec.max_replicas() != 1
            || spec.update != crate::UpdatePolicy::default()
            || !spec.container.placement_constraints.is_empty();
        let was_restarted_before = self
            .tasks_in_slot(&task.service, task.slot)
            .any(|earlier| earlier.id != task.id && earlier.state == crate::TaskState::Complete);
        // Older agents do not say whether somebody has stopped it.
        let has_current_agent = task
            .node
            .and_then(|id| self.node(&id))
            .is_some_and(|node| node.description.agent_generation >= crate::generation::VARIABLES);

        spec.restart.may_complete
            && task.desired == crate::Desired::Running
            && has_current_agent
            && self.records(crate::generation::VARIABLES)
            && !(is_server || is_for_swarm || was_restarted_before)
    }

    /// Whether a task is the cluster's record that a job, or a stack's service that ends, has done its work. Without it the
    /// work would be done again. A global job has one slot for each node, which goes with that node.
    #[must_use]
    pub fn proves_completion(&self, task: &Task) -> bool {
        let Some(service) = self.service(&task.service) else { return false };
        let mode = service.spec.mode;

        task.state == crate::TaskState::Complete
            && (mode.is_job() || task.is_done)
            && !mode.is_global()
            && task.desired != crate::Desired::Remove
            && task.spec_version == service.spec_version_of(task.slot)
    }

    /// The tasks that are still wanted on nodes that are down.
    pub fn wanted_lost_tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.index.down.iter().flat_map(|node| self.tasks_on_node(node)).filter(|task| task.is_wanted())
    }

    /// Whether a task counts as gone for its clients because its node is down. One that is still wanted there may well be
    /// serving, with only its agent away, so it keeps its clients unless another task of the service can have them.
    #[must_use]
    pub fn is_out_of_service(&self, task: &Task) -> bool {
        let serves = |other: &Arc<Task>| other.takes_connections() && !self.is_lost(other);
        self.is_lost(task) && (!task.is_wanted() || self.tasks_of_service(&task.service).any(serves))
    }

    /// Since when any node has been up without a break; `None` while all are down.
    #[must_use]
    pub fn up_since(&self) -> Option<Timestamp> {
        self.nodes().filter(|node| node.is_ready()).map(|node| node.status_since).min()
    }

    /// The tasks that wait for a node, by service and slot.
    pub fn unplaced_tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.index.unplaced.iter().filter_map(|(_, _, task)| self.tasks.get(task))
    }

    /// The ports of a node itself that its unfinished tasks have, but for those of one task.
    pub fn host_ports(
        &self,
        id: &NodeId,
        without: Option<TaskId>,
    ) -> impl Iterator<Item = PublishedPort> + use<'_> {
        let range =
            (*id, TaskId::MIN, PublishedPort::default())..=(*id, TaskId::MAX, PublishedPort::default());
        let held = self.index.host_ports.range(range);
        held.filter(move |(_, task, _)| Some(*task) != without).map(|(_, _, port)| *port)
    }

    /// What the unfinished tasks on a node hold.
    #[must_use]
    pub fn usage(&self, id: &NodeId) -> Usage {
        self.index.usage.get(id).copied().unwrap_or_default()
    }

    /// Services of which something (the service or a task of it) was written after `version`.
    pub fn services_touched_since(&self, version: u64) -> impl Iterator<Item = ServiceId> + use<'_> {
        self.index.services.since(version)
    }

    /// Nodes of which something (the node or a task on it) was written after `version`.
    pub fn nodes_touched_since(&self, version: u64) -> impl Iterator<Item = NodeId> + use<'_> {
        self.index.nodes.since(version)
    }

    /// The version of the last write to a service or a task of it; `None` when both are gone.
    #[must_use]
    pub fn service_touched(&self, id: &ServiceId) -> Option<u64> {
        self.index.services.at(id)
    }

    /// The version of the last write to a node or a task on it.
    #[must_use]
    pub fn node_touched(&self, id: &NodeId) -> Option<u64> {
        self.index.nodes.at(id)
    }

    /// The version of the last write that may let a waiting task be placed.
    #[must_use]
    pub fn placement_version(&self) -> u64 {
        self.index.placement
    }
}
