//! The State of a cluster: ordered tables with structural sharing, and the indexes kept beside them.
//!
//! A clone costs a few pointers, so every reader, the scheduler and a snapshot hold a consistent version of it.
//! The tables are written by [`crate::apply()`] only. Indexes are derived: they are not dumped, and
//! [`State::check`] compares them with the tables.

mod address;
pub(crate) mod audit;
mod dump;
mod generation;
mod generic;
mod index;
mod query;
mod stack;
mod team;
mod verify;
mod volume;

use std::fmt;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use crate::ids::{FileId, NetworkId, NodeId, ServiceId, TaskId, UserId};
use crate::object::alert::Alerting;
use crate::object::git::Follow;
use crate::object::preview::Preview;
use crate::object::protection::Protection;
use crate::object::registry::Registry;
use crate::object::routing::Routing;
use crate::object::sign_on::SignOn;
use crate::object::source::Followed;
use crate::object::start_check::StartCheck;
use crate::object::trust::Trust;
use crate::object::variables::Variables;
use crate::object::{
    AttachedContainer, Cluster, Controller, DataLocation, File, Network, Node, Service, Stack, Task, Token,
    User, Volume,
};
use crate::time::Timestamp;

pub use self::index::Usage;
pub(crate) use self::index::{EVERYWHERE, Index, ports_held};

pub(crate) type Table<K, V> = RedBlackTreeMapSync<K, Arc<V>>;

/// Everything the controllers agree on.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(into = "dump::Dump", try_from = "dump::Dump")]
pub struct State {
    pub(crate) version: u64,
    pub(crate) plan_seal: u64,
    pub(crate) time: Timestamp,
    pub(crate) cluster: Option<Arc<Cluster>>,
    pub(crate) routing: Arc<Routing>,
    pub(crate) alerting: Arc<Alerting>,
    pub(crate) protection: Arc<Protection>,
    pub(crate) registry: Registry,
    pub(crate) trust: Arc<Trust>,
    pub(crate) followed: RedBlackTreeMapSync<ServiceId, Followed>,
    pub(crate) tokens: Table<String, Token>,
    pub(crate) controllers: Table<u64, Controller>,
    /// The largest number that any controller ever had.
    pub(crate) last_controller: u64,
    pub(crate) nodes: Table<NodeId, Node>,
    pub(crate) networks: Table<NetworkId, Network>,
    pub(crate) services: Table<ServiceId, Service>,
    pub(crate) tasks: Table<TaskId, Task>,
    pub(crate) containers: Table<TaskId, AttachedContainer>,
    pub(crate) stacks: Table<String, Stack>,
    /// By stack; also removed ones that nodes have yet to clean up after.
    pub(crate) previews: Table<String, Preview>,
    /// By stack.
    pub(crate) follows: Table<String, Follow>,
    /// By stack.
    pub(crate) start_checks: Table<String, StartCheck>,
    /// By [`crate::object::variables::Owner::key`].
    pub(crate) variables: Table<String, Variables>,
    /// By stack and name.
    pub(crate) locations: Table<(String, String), DataLocation>,
    /// By name; also removed ones whose data nodes have yet to delete.
    pub(crate) volumes: Table<String, Volume>,
    /// Where the last task of a slot was prepared, if it had data there. Only the scheduler reads it, so it does no harm
    /// that controllers before generation 6 lack it.
    pub(crate) slot_nodes: RedBlackTreeMapSync<(ServiceId, u32), NodeId>,
    pub(crate) files: Table<FileId, File>,
    pub(crate) users: Table<UserId, User>,
    /// Services that were a team's, with their revision at that time.
    pub(crate) isolated: RedBlackTreeMapSync<ServiceId, u64>,
    pub(crate) sign_on: SignOn,
    pub(crate) audit: audit::Audit,
    pub(crate) index: Index,
}

impl State {
    /// A State before its first command.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Opens a write: what is put from here on belongs to the next version.
    pub(crate) fn begin(&mut self) {
        self.version += 1;
    }

    pub(crate) fn put_token(&mut self, token: Arc<Token>) {
        self.index.token_ends.insert_mut((token.expires, token.hash.clone()));
        self.tokens.insert_mut(token.hash.clone(), token);
    }

    pub(crate) fn put_node(&mut self, mut node: Node) {
        node.version += 1;
        node.is_manager = self.is_manager(&node);
        self.index.node_changed(self.nodes.get(&node.id).map(Arc::as_ref), &node, self.version);
        self.nodes.insert_mut(node.id, Arc::new(node));
    }

    pub(crate) fn is_manager(&self, node: &Node) -> bool {
        node.promoted || self.controllers().any(|controller| node.hosts(controller))
    }

    /// Other nodes may be managers now, and an upgrade may have completed: every service is looked at again.
    pub(crate) fn controllers_changed(&mut self) {
        let changed = self.nodes().filter(|node| node.is_manager != self.is_manager(node));
        for node in changed.map(|node| Node::clone(node)).collect::<Vec<_>>() {
            self.index.nodes.touch(node.id, self.version);
            self.nodes.insert_mut(node.id, Arc::new(Node { is_manager: !node.is_manager, ..node }));
        }
        self.index.placement = self.version;
        for service in self.services.keys() {
            self.index.touch_service(*service, self.version);
        }
    }

    /// Has the sessions of these nodes look at their assignments again.
    pub(crate) fn touch_nodes(&mut self, nodes: Vec<NodeId>) {
        for node in nodes {
            if self.node(&node).is_some() {
                self.index.nodes.touch(node, self.version);
            }
        }
    }

    pub(crate) fn remove_node(&mut self, id: &NodeId) {
        if let Some(old) = self.nodes.get(id) {
            self.index.node_removed(old, self.version);
            self.nodes.remove_mut(id);
        }
    }

    pub(crate) fn put_network(&mut self, network: Network) {
        self.index.network_added(&network, self.version);
        self.networks.insert_mut(network.id, Arc::new(network));
    }

    pub(crate) fn remove_network(&mut self, id: &NetworkId) {
        if let Some(old) = self.networks.get(id) {
            self.index.network_removed(old, self.version);
            self.networks.remove_mut(id);
        }
    }

    pub(crate) fn put_file(&mut self, mut file: File) {
        file.version += 1;
        self.index.file_names.insert_mut((file.kind, file.name.clone()), file.id);
        self.index.routing = self.version;
        self.files.insert_mut(file.id, Arc::new(file));
    }

    pub(crate) fn put_user(&mut self, user: User) {
        self.users.insert_mut(user.id, Arc::new(user));
    }

    pub(crate) fn remove_file(&mut self, id: &FileId) {
        if let Some(old) = self.files.get(id) {
            self.index.file_names.remove_mut(&(old.kind, old.name.clone()));
            self.files.remove_mut(id);
        }
    }

    pub(crate) fn put_container(&mut self, container: AttachedContainer) {
        self.index.container_changed(&container, true, self.version);
        self.containers.insert_mut(container.id, Arc::new(container));
    }

    pub(crate) fn remove_container(&mut self, id: &TaskId) {
        if let Some(old) = self.containers.get(id) {
            self.index.container_changed(old, false, self.version);
            self.containers.remove_mut(id);
        }
    }

    pub(crate) fn put_service(&mut self, mut service: Service) {
        service.version += 1;
        // Tasks count for a change only if they are not older than it, and another clock has timed the change.
        self.time = self.time.max(service.updated_at);
        let had_routes = self.index.routed.contains(&service.id);
        let has_other_policy =
            self.services.get(&service.id).is_some_and(|old| old.spec.restart != service.spec.restart);
        if had_routes || !service.spec.routes.is_empty() || has_other_policy {
            // Assignments name the ports that routes lead to, and say whether a task may be resumed.
            self.touch_nodes(self.tasks_of_service(&service.id).filter_map(|task| task.node).collect());
        }
        if let Some(old) = self.services.get(&service.id) {
            self.index.service_removed(old, self.version);
        }
        self.index.service_added(&service, self.version);
        self.services.insert_mut(service.id, Arc::new(service));
    }

    pub(crate) fn remove_service(&mut self, id: &ServiceId) {
        if let Some(old) = self.services.get(id) {
            self.index.service_removed(old, self.version);
            self.index.touch_service(*id, self.version);
            self.services.remove_mut(id);
            self.followed.remove_mut(id);
            self.isolated.remove_mut(id);
            let slots = self.slot_nodes.range((*id, 0)..=(*id, u32::MAX)).map(|(slot, _)| *slot);
            for slot in slots.collect::<Vec<_>>() {
                self.slot_nodes.remove_mut(&slot);
            }
        }
    }

    pub(crate) fn put_task(&mut self, mut task: Task) {
        task.version += 1;
        self.time = self.time.max(task.since);
        self.index.task_changed(self.tasks.get(&task.id).map(Arc::as_ref), Some(&task), self.version);
        self.tasks.insert_mut(task.id, Arc::new(task));
    }

    pub(crate) fn remove_task(&mut self, id: &TaskId) {
        if let Some(old) = self.tasks.get(id).cloned() {
            self.index.task_changed(Some(&old), None, self.version);
            self.tasks.remove_mut(id);
            if !self.services.contains_key(&old.service)
                && self.tasks_of_service(&old.service).next().is_none()
            {
                self.index.forget_service(&old.service, self.version);
            }
        }
    }
}

/// Equal when everything that is dumped is equal.
impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        dump::Dump::from(self.clone()) == dump::Dump::from(other.clone())
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("State")
            .field("version", &self.version)
            .field("networks", &self.networks.size())
            .field("nodes", &self.nodes.size())
            .field("services", &self.services.size())
            .field("tasks", &self.tasks.size())
            .finish_non_exhaustive()
    }
}
