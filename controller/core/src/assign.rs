//! What one node is to do, as a function of the State, and the difference between two such sets.
//!
//! The dispatcher sends a node its whole set first and differences afterwards; it decides nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use container_spec::task::DOCKER_DEFAULTS_LABEL;

use crate::ids::{NodeId, ServiceId, TaskId};
use crate::object::{Desired, FileVersion, NetworkAddress, Sealed, Task, TaskFile, TaskSpec, TaskState};
use crate::resources::GenericResources;
use crate::resume;
use crate::spec::{EndpointMode, UpdatePolicy, container};
use crate::state::State;

/// One task, with everything its agent needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The task.
    pub task: TaskId,
    /// Its service; the name is in `spec`.
    pub service: ServiceId,
    /// Its slot.
    pub slot: u32,
    /// The revision of its service that it was made from.
    pub revision: u64,
    /// What is wanted of it.
    pub desired: Desired,
    /// What it runs, as it was when the task was made.
    pub spec: Arc<TaskSpec>,
    /// W3C trace context of what caused it.
    pub trace: Option<Arc<str>>,
    /// Where it is, as far as the controllers heard. A finished task is not run again.
    pub state: TaskState,
    /// On each of its networks.
    pub addresses: Vec<NetworkAddress>,
    /// Its own on the node.
    pub generic: GenericResources,
    /// Credentials for its image's registry, while it may have to be fetched.
    pub login: Option<Sealed>,
    /// Its secrets and configs in the order of its specification, while it may have to be started.
    pub files: Vec<(TaskFile, Arc<FileVersion>)>,
    /// `None` unless the controllers deployed its service as part of a stack; also for a one-off command.
    pub stack: Option<StackRules>,
    /// A Docker client has created its service, and the cluster does not insist on strict defaults.
    pub has_docker_defaults: bool,
    /// The ports that routes lead to; its agent says whether they accept connections.
    pub route_ports: Vec<u16>,
    /// How long after its start they may begin to.
    pub port_timeout: Duration,
    /// The names of those of its volumes that have an ID.
    pub volumes: Vec<String>,
    /// See [`Task::joined`].
    pub joined: BTreeMap<String, TaskId>,
    /// See [`resume::is_allowed`].
    pub may_resume: bool,
}

/// How a task of a stack differs from others: it behaves as its container would under Compose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StackRules {
    /// It has the strict defaults of other containers all the same.
    pub strict: bool,
    /// Until it has been healthy once, failed checks do not end it.
    pub waits_for_health: bool,
    /// The names of its service, on all of its networks, by which it is to reach itself.
    pub names: Vec<String>,
    /// Its service's name in the Compose file; empty if that is not known.
    pub compose_service: String,
    /// Its `container_name`; empty without one.
    pub container_name: String,
    /// The sources of bind mounts that are created if they are missing.
    pub new_paths: Vec<String>,
    /// No task of its slot has been healthy yet, so it may be initialising its data.
    pub is_first_start: bool,
    /// The deploy's snapshot that is to be taken again before the task starts; empty: none.
    pub renews_snapshot: String,
    /// Whether the task's service is a job.
    pub is_job: bool,
}

/// Everything one node is to do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AssignmentSet {
    /// By task.
    pub tasks: BTreeMap<TaskId, Assignment>,
}

/// The tasks that an agent has been sent. The leader has these for every task, so they hold only what tells a change.
#[derive(Clone, Debug, Default)]
pub struct SentTasks {
    tasks: BTreeMap<TaskId, Sent>,
}

#[derive(Clone, Debug)]
struct Sent {
    desired: Desired,
    state: TaskState,
    has_stack_rules: bool,
    may_resume: bool,
    route_ports: Vec<u16>,
}

/// What turns one set into another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AssignmentDiff {
    /// New tasks, and those of which something else is wanted.
    pub update: Vec<Assignment>,
    /// Tasks to stop and forget.
    pub remove: Vec<TaskId>,
}

impl AssignmentDiff {
    /// Whether there is nothing to send.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.update.is_empty() && self.remove.is_empty()
    }
}

/// A task stays with its node until it has ended as asked. One that ended by itself stays until it is forgotten,
/// so that its logs can still be read.
fn belongs(task: &Task) -> bool {
    !task.state.is_finished() || task.desired == Desired::Remove || task.state.ended_by_itself()
}

/// What only a task gets that has not been prepared yet.
fn login(state: &State, task: &Task) -> Option<Sealed> {
    let fetches = task.is_wanted() && task.state <= TaskState::Preparing;
    let service = state.service(&task.service).filter(|_| fetches)?;
    service.login_for(&task.spec).cloned()
}

/// What only a task gets that has not been started yet. A version that is gone is left out: the agent misses it.
fn files(state: &State, task: &Task) -> Vec<(TaskFile, Arc<FileVersion>)> {
    if !task.is_wanted() || task.state >= TaskState::Running {
        return Vec::new();
    }
    let value = |has: &TaskFile| Some((*has, Arc::clone(state.file(&has.file)?.versions.get(&has.version)?)));
    task.spec.files.iter().filter_map(value).collect()
}

fn is_strict(state: &State) -> bool {
    state.cluster().is_some_and(|cluster| cluster.strict_defaults)
}

fn stack_rules(state: &State, task: &Task) -> Option<StackRules> {
    let stack =
        state.stack_of(&task.spec.container).filter(|_| !container::is_one_off(&task.spec.container))?;
    let service = state.service(&task.service);
    let name = &task.spec.service_name;
    // Compose gives up on an unhealthy service that another one waits for. An update policy asks for Swarm's verdict.
    let mut dependencies =
        stack.wanted().into_iter().flat_map(|content| &content.services).flat_map(|other| &other.depends_on);
    let is_awaited =
        dependencies.any(|dependency| dependency.service == *name && !dependency.started_is_enough);
    let is_monitored = service.is_some_and(|service| {
        service.spec.update != UpdatePolicy::default()
            && (stack.rollout.is_some() || service.update.state.is_active())
    });
    let aliases =
        service.into_iter().flat_map(|service| &service.spec.networks).flat_map(|network| &network.aliases);
    // Replicas that find each other by their service's name must get the addresses of all.
    let finds_peers = service.is_some_and(|service| {
        service.spec.endpoint_mode == EndpointMode::Dnsrr && service.spec.max_replicas() != 1
    });
    let names: BTreeSet<String> = aliases.chain([name]).filter(|_| !finds_peers).cloned().collect();
    let compose = service.and_then(|service| service.spec.compose.clone()).unwrap_or_default();
    Some(StackRules {
        strict: is_strict(state),
        waits_for_health: !is_awaited && !is_monitored,
        names: names.into_iter().collect(),
        compose_service: compose.name,
        container_name: compose.container_name,
        new_paths: compose
            .creatable_paths
            .into_iter()
            .filter(|path| crate::volume::is_new_path(state, &stack.name, task, path))
            .collect(),
        is_first_start: task.spec_version == 1
            && state.tasks_in_slot(&task.service, task.slot).all(|other| other.running_since.is_none()),
        is_job: service.is_some_and(|service| service.spec.mode.is_job()),
        renews_snapshot: crate::volume::snapshot::renewed_by(stack, name).unwrap_or_default().to_owned(),
    })
}

fn assignment(state: &State, task: &Task) -> Assignment {
    Assignment {
        task: task.id,
        service: task.service,
        slot: task.slot,
        revision: task.spec_version,
        desired: task.desired,
        spec: Arc::clone(&task.spec),
        trace: task.trace.clone(),
        state: task.state,
        addresses: task.addresses.clone(),
        generic: task.generic.clone(),
        joined: task.joined.clone(),
        may_resume: resume::is_allowed(state, task),
        login: login(state, task),
        files: files(state, task),
        stack: stack_rules(state, task),
        has_docker_defaults: !is_strict(state)
            && task.spec.container.labels.get(DOCKER_DEFAULTS_LABEL).is_some_and(|value| value == "true"),
        volumes: crate::volume::cluster::of_task(state, task).map(|volume| volume.name.clone()).collect(),
        route_ports: state.route_ports(task),
        port_timeout: state
            .service(&task.service)
            .map_or(Duration::ZERO, |service| service.policy().progress()),
    }
}

/// The set of a node; empty for a node that does not exist.
#[must_use]
pub fn assignments(state: &State, node: &NodeId) -> AssignmentSet {
    let tasks = state.tasks_on_node(node).filter(|task| belongs(task));
    AssignmentSet { tasks: tasks.map(|task| (task.id, assignment(state, task))).collect() }
}

impl Sent {
    fn of(assignment: &Assignment) -> Self {
        Self {
            desired: assignment.desired,
            state: assignment.state,
            has_stack_rules: assignment.stack.is_some(),
            may_resume: assignment.may_resume,
            route_ports: assignment.route_ports.clone(),
        }
    }

    fn may_pull(&self) -> bool {
        self.desired <= Desired::Running && self.state < TaskState::Ready
    }
}

impl SentTasks {
    /// The tasks whose images may still have to be pulled: the first `limit` of all, and those among `new`.
    pub(crate) fn pulling<'a>(
        &'a self,
        limit: usize,
        new: &'a [Assignment],
    ) -> impl Iterator<Item = &'a TaskId> {
        let all = self.tasks.iter().filter(|(_, sent)| sent.may_pull()).map(|(id, _)| id);
        let new = new.iter().filter(|new| Sent::of(new).may_pull()).map(|new| &new.task);
        all.take(limit).chain(new)
    }

    /// Brings the set that an agent has up to `state`, and returns what to send it. A task of which only the observed state
    /// is another is not sent again: the agent said so itself. One that has become part of a stack is, to keep its volumes.
    pub fn advance(&mut self, state: &State, node: &NodeId) -> AssignmentDiff {
        let mut update = Vec::new();
        let mut current = Vec::new();
        for task in state.tasks_on_node(node).filter(|task| belongs(task)) {
            current.push(task.id);
            let is_same = |sent: &&mut Sent| {
                sent.desired == task.desired
                    && (sent.has_stack_rules || stack_rules(state, task).is_none())
                    && sent.route_ports == state.route_ports(task)
                    && (!task.is_wanted() || sent.may_resume == resume::is_allowed(state, task))
            };
            match self.tasks.get_mut(&task.id).filter(is_same) {
                Some(sent) => sent.state = task.state,
                None => update.push(assignment(state, task)),
            }
        }
        self.tasks.extend(update.iter().map(|new| (new.task, Sent::of(new))));
        // Both are in the order of IDs.
        let mut current = current.iter().peekable();
        let remove: Vec<_> =
            self.tasks.keys().filter(|id| current.next_if_eq(id).is_none()).copied().collect();
        for id in &remove {
            self.tasks.remove(id);
        }
        AssignmentDiff { update, remove }
    }
}
