//! The State as plain lists, for snapshots. Each revision of a service is written once, however many tasks
//! carry it, and is shared again after reading.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ids::{NodeId, ServiceId, TaskId};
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
    AttachedContainer, AuditEntry, Cluster, Controller, DataLocation, File, Network, Node, Service, Stack,
    Task, TaskSpec, Token, User, Volume,
};
use crate::state::{Index, State, Table};

/// A dump that contradicts itself.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DumpError {
    /// The revision of a task is missing.
    #[error("task {task} is of revision {spec_version} of service {service}, which the dump does not hold")]
    NoRevision {
        /// The task.
        task: TaskId,
        /// Its service.
        service: ServiceId,
        /// The revision.
        spec_version: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SharedRevision {
    service: ServiceId,
    spec_version: u64,
    template: Arc<TaskSpec>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Dump {
    version: u64,
    plan_seal: u64,
    cluster: Option<Arc<Cluster>>,
    #[serde(skip_serializing_if = "is_unused")]
    routing: Arc<Routing>,
    #[serde(skip_serializing_if = "is_unused")]
    alerting: Arc<Alerting>,
    #[serde(skip_serializing_if = "is_unused")]
    protection: Arc<Protection>,
    #[serde(skip_serializing_if = "is_unused")]
    registry: Registry,
    #[serde(skip_serializing_if = "is_unused")]
    trust: Arc<Trust>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    followed: Vec<(ServiceId, Followed)>,
    tokens: Vec<Arc<Token>>,
    controllers: Vec<Arc<Controller>>,
    last_controller: u64,
    networks: Vec<Arc<Network>>,
    nodes: Vec<Arc<Node>>,
    services: Vec<Arc<Service>>,
    revisions: Vec<SharedRevision>,
    tasks: Vec<Arc<Task>>,
    containers: Vec<Arc<AttachedContainer>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    stacks: Vec<Arc<Stack>>,
    #[serde(skip_serializing_if = "is_unused")]
    previews: Table<String, Preview>,
    #[serde(skip_serializing_if = "is_unused")]
    follows: Table<String, Follow>,
    #[serde(skip_serializing_if = "is_unused")]
    start_checks: Table<String, StartCheck>,
    #[serde(skip_serializing_if = "is_unused")]
    variables: Table<String, Variables>,
    #[serde(rename = "volumes", skip_serializing_if = "Vec::is_empty")]
    locations: Vec<Arc<DataLocation>>,
    #[serde(rename = "cluster_volumes", skip_serializing_if = "Vec::is_empty")]
    volumes: Vec<Arc<Volume>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    slot_nodes: Vec<((ServiceId, u32), NodeId)>,
    files: Vec<Arc<File>>,
    users: Vec<Arc<User>>,
    #[serde(skip_serializing_if = "is_unused")]
    sign_on: SignOn,
    #[serde(skip_serializing_if = "is_unused")]
    isolated: rpds::RedBlackTreeMapSync<ServiceId, u64>,
    audit: Vec<Arc<AuditEntry>>,
}

fn is_unused<T: Default + PartialEq>(part: &T) -> bool {
    *part == T::default()
}

impl From<State> for Dump {
    fn from(state: State) -> Self {
        let mut revisions = BTreeMap::new();
        for task in state.tasks.values() {
            revisions.entry((task.service, task.spec_version)).or_insert_with(|| Arc::clone(&task.spec));
        }
        let revision =
            |((service, spec_version), template)| SharedRevision { service, spec_version, template };
        Self {
            version: state.version,
            plan_seal: state.plan_seal,
            cluster: state.cluster,
            routing: state.routing,
            alerting: state.alerting,
            protection: state.protection,
            registry: state.registry,
            trust: state.trust,
            sign_on: state.sign_on,
            isolated: state.isolated,
            previews: state.previews,
            follows: state.follows,
            start_checks: state.start_checks,
            variables: state.variables,
            followed: state.followed.iter().map(|(id, last)| (*id, last.clone())).collect(),
            tokens: state.tokens.values().cloned().collect(),
            controllers: state.controllers.values().cloned().collect(),
            last_controller: state.last_controller,
            networks: state.networks.values().cloned().collect(),
            nodes: state.nodes.values().cloned().collect(),
            services: state.services.values().cloned().collect(),
            revisions: revisions.into_iter().map(revision).collect(),
            tasks: state.tasks.values().cloned().collect(),
            containers: state.containers.values().cloned().collect(),
            stacks: state.stacks.values().cloned().collect(),
            locations: state.locations.values().cloned().collect(),
            volumes: state.volumes.values().cloned().collect(),
            slot_nodes: state.slot_nodes.iter().map(|(slot, node)| (*slot, *node)).collect(),
            files: state.files.values().cloned().collect(),
            users: state.users.values().cloned().collect(),
            audit: state.audit.entries().cloned().collect(),
        }
    }
}

impl TryFrom<Dump> for State {
    type Error = DumpError;

    fn try_from(dump: Dump) -> Result<Self, DumpError> {
        let mut state = Self {
            version: dump.version,
            plan_seal: dump.plan_seal,
            cluster: dump.cluster,
            routing: dump.routing,
            alerting: dump.alerting,
            protection: dump.protection,
            registry: dump.registry,
            trust: dump.trust,
            sign_on: dump.sign_on,
            isolated: dump.isolated,
            previews: dump.previews,
            follows: dump.follows,
            start_checks: dump.start_checks,
            variables: dump.variables,
            followed: dump.followed.into_iter().collect(),
            last_controller: dump.last_controller,
            slot_nodes: dump.slot_nodes.into_iter().collect(),
            index: Index::read(dump.version),
            ..Self::default()
        };
        let mut revisions: BTreeMap<(ServiceId, u64), Arc<TaskSpec>> = BTreeMap::new();
        for revision in dump.revisions {
            revisions.insert((revision.service, revision.spec_version), revision.template);
        }
        for token in dump.tokens {
            state.put_token(token);
        }
        for controller in dump.controllers {
            state.controllers.insert_mut(controller.number, controller);
        }
        for user in dump.users {
            state.users.insert_mut(user.id, user);
        }
        for entry in dump.audit {
            state.audit.push(entry);
        }
        for stack in dump.stacks {
            state.stacks.insert_mut(stack.name.clone(), stack);
        }
        for location in dump.locations {
            state.put_location(location);
        }
        for volume in dump.volumes {
            state.volumes.insert_mut(volume.name.clone(), volume);
        }
        state.index.cluster_volumes = dump.version;
        for file in dump.files {
            state.index.file_names.insert_mut((file.kind, file.name.clone()), file.id);
            state.files.insert_mut(file.id, file);
        }
        // First: what names no network is on one of them.
        for network in dump.networks {
            state.index.network_added(&network, dump.version);
            state.networks.insert_mut(network.id, network);
        }
        for mut node in dump.nodes {
            Arc::make_mut(&mut node).is_manager = state.is_manager(&node);
            state.index.node_changed(None, &node, dump.version);
            state.nodes.insert_mut(node.id, node);
        }
        for mut service in dump.services {
            if let Some(template) = revisions.get(&(service.id, service.spec_version)) {
                Arc::make_mut(&mut service).template = Arc::clone(template);
            }
            state.index.service_added(&service, dump.version);
            state.time = state.time.max(service.updated_at);
            state.services.insert_mut(service.id, service);
        }
        for mut task in dump.tasks {
            let Some(template) = revisions.get(&(task.service, task.spec_version)) else {
                let service = task.service;
                let spec_version = task.spec_version;
                return Err(DumpError::NoRevision { task: task.id, service, spec_version });
            };
            Arc::make_mut(&mut task).spec = Arc::clone(template);
            state.index.task_changed(None, Some(&task), dump.version);
            state.time = state.time.max(task.since);
            state.tasks.insert_mut(task.id, task);
        }
        for container in dump.containers {
            state.index.container_changed(&container, true, dump.version);
            state.containers.insert_mut(container.id, container);
        }
        Ok(state)
    }
}
