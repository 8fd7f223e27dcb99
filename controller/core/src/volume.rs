//! Where the data of tasks is, and what follows for them.
//!
//! The tasks of a stack run where their volumes and host paths are, or wait. A volume gets its node when its first task
//! is placed (`schedule/data.rs`), when a deploy finds it on a node (`volume/survey.rs`), or, if it is older than its
//! record, from the tasks that have it ([`locate`]). Other services keep Swarm's meaning, in which each node has its own
//! volume of a name; their slots only prefer the node that they were on. A [cluster volume](self::cluster)
//! pins the tasks of any service.

pub(crate) mod apply;
pub mod cluster;
pub mod colocation;
pub mod group;
pub(crate) mod health;
pub(crate) mod left_health;
pub mod plan;
pub mod protection;
pub mod snapshot;
pub mod survey;
pub(crate) mod trash_health;
pub mod users;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use container_spec::mount::{Kind, Mount, Storage};
use container_spec::placeholder;
use data_gate::volumes::WantedData;

use self::cluster::remedy;
use crate::ids::NodeId;
use crate::object::location::title;
use crate::object::{DataLocation, Node, STACK_LABEL, Service, Task, TaskSpec, TaskState};
use crate::spec::Options;
use crate::state::State;

/// A named volume or host path, as one slot of a service mounts it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source<'a> {
    /// The volume's name or the path, with placeholders filled in.
    pub name: String,
    /// How it is mounted.
    pub mount: &'a Mount,
}

impl Source<'_> {
    /// Whether a stack's tasks need the very node that has it.
    #[must_use]
    pub fn pins(&self) -> bool {
        self.mount.storage() == Storage::Local && !self.mount.volume.per_node
    }

    /// Whether the first task to be placed may choose its node. A path that is only read has to be found instead.
    #[must_use]
    pub fn can_be_claimed(&self) -> bool {
        self.pins() && (self.mount.kind == Kind::Volume || !self.mount.read_only)
    }
}

/// The mounts of a slot that hold data. Those whose names differ by node or task are nobody's to find again.
pub fn sources<'a>(service: &str, options: &'a Options, slot: u32) -> impl Iterator<Item = Source<'a>> {
    filled(service, options, slot).filter(|source| !source.name.contains("{{"))
}

/// As [`sources`], and those whose names have placeholders that only an agent can fill in.
fn filled<'a>(service: &str, options: &'a Options, slot: u32) -> impl Iterator<Item = Source<'a>> {
    let mounts =
        options.mounts.iter().filter(|mount| !mount.source.is_empty() && mount.storage() != Storage::None);
    mounts.map(move |mount| {
        let mut name = mount.source.clone();
        if name.contains("{{") {
            let values = [(".Service.Name", service.to_owned()), (".Task.Slot", slot.to_string())];
            placeholder::fill(&mut name, &values);
        }
        Source { name, mount }
    })
}

/// What a task writes that a later task on its node can find again.
fn written(spec: &TaskSpec, slot: u32) -> impl Iterator<Item = Source<'_>> {
    let is_of_one_task = |name: &str| name.contains(".Task.ID") || name.contains(".Task.Name");
    let sources = filled(&spec.service_name, &spec.options, slot);
    sources.filter(move |source| source.mount.writes_data() && !is_of_one_task(&source.name))
}

/// Where an anonymous volume was mounted, once its node has said so.
pub(crate) fn anonymous_target<'a>(state: &'a State, record: &DataLocation) -> Option<&'a str> {
    let label = state.volume(&record.name)?.labels.get(container_spec::task::SLOT_LABEL)?;
    Some(label.split_once(':')?.1)
}

/// Whether a mount takes the place of an anonymous volume at this target.
pub(crate) fn covers(mount: &Mount, target: &str) -> bool {
    mount.target == target && (mount.kind != Kind::Volume || !mount.source.is_empty())
}

/// Whether a service with these options has left an anonymous volume for another mount.
pub(crate) fn is_covered(state: &State, record: &DataLocation, options: &Options) -> bool {
    anonymous_target(state, record)
        .is_some_and(|target| options.mounts.iter().any(|mount| covers(mount, target)))
}

/// The anonymous volumes that a slot mounts.
pub(crate) fn anonymous<'a>(
    state: &'a State,
    spec: &'a TaskSpec,
    slot: u32,
) -> impl Iterator<Item = &'a Arc<DataLocation>> {
    state.slot_locations(&spec.service_name, slot).filter(|record| !is_covered(state, record, &spec.options))
}

/// [`sources`] of a task.
pub fn sources_of(task: &Task) -> impl Iterator<Item = Source<'_>> {
    sources(&task.spec.service_name, &task.spec.options, task.slot)
}

/// Whether it matters to a slot on which node it is: it has data there, or clients know it by that node's address.
#[must_use]
pub fn has_local_state(spec: &TaskSpec) -> bool {
    let is_data = |mount: &Mount| {
        !mount.source.is_empty()
            && mount.storage() == Storage::Local
            && (mount.kind == Kind::Volume || !mount.read_only)
    };
    spec.options.mounts.iter().any(is_data) || !spec.options.joins_networks()
}

/// The stack by whose volumes the tasks of a service are placed. Global services have their nodes already.
fn pinning_stack<'a>(state: &'a State, service: &Service, spec: &TaskSpec) -> Option<&'a str> {
    let stack = state.stack_of(&spec.container).filter(|_| !service.spec.mode.is_global())?;
    Some(&stack.name)
}

/// Where a volume or path of a stack is: by its record, or else by the tasks that have had it. `None`: nowhere yet.
#[must_use]
pub fn locate(state: &State, stack: &str, name: &str) -> Option<Arc<DataLocation>> {
    if let Some(owned) = state.cluster_volume(name) {
        return Some(Arc::new(owned.location(stack)));
    }
    if let Some(recorded) = state.location(stack, name) {
        return Some(Arc::clone(recorded));
    }
    if let Some(plain) = state.volume(name) {
        return Some(Arc::new(plain.location(stack)));
    }
    // The task that has each slot's data: the one that runs, else the last one.
    let mut slots: BTreeMap<_, &Task> = BTreeMap::new();
    let services = state.services_of_stack(stack).filter(|service| !service.spec.mode.is_global());
    for task in services.flat_map(|service| state.tasks_of_service(&service.id)) {
        let has_it = sources_of(task).any(|source| source.can_be_claimed() && source.name == name);
        // A completed task is kept when its volume is removed, and would bring the record back.
        if has_it && task.node.is_some() && !matches!(task.state, TaskState::Rejected | TaskState::Complete) {
            let rank = |task: &Task| (task.takes_connections(), task.made_in);
            let best = slots.entry((task.service, task.slot)).or_insert(task);
            if rank(task) > rank(best) {
                *best = task;
            }
        }
    }
    let nodes = slots.values().filter_map(|task| state.node(&task.node?));
    let nodes: BTreeMap<NodeId, String> = nodes.map(|node| (node.id, node.name.clone())).collect();
    let nodes = match nodes.len() {
        0 => return None,
        1 => nodes,
        _ => BTreeMap::new(),
    };
    Some(Arc::new(DataLocation {
        stack: stack.to_owned(),
        name: name.to_owned(),
        nodes,
        epoch: 1,
        ..DataLocation::default()
    }))
}

/// The volumes and paths that decide where a task of this slot may run.
#[must_use]
pub fn pinning(state: &State, service: &Service, spec: &TaskSpec, slot: u32) -> Vec<Arc<DataLocation>> {
    let Some(stack) = pinning_stack(state, service, spec) else {
        let owned = cluster::of_slot(state, spec, slot).filter(|_| !service.spec.mode.is_global());
        return owned.map(|volume| Arc::new(volume.location(""))).collect();
    };
    let mut volumes = of_slot(state, stack, &spec.service_name, &spec.options, slot);
    let mut of_group = colocation::volumes(state, &service.spec).unwrap_or_default();
    of_group.retain(|volume| !volumes.contains(volume));
    volumes.append(&mut of_group);
    volumes
}

/// Those that the slot mounts itself.
pub(crate) fn of_slot(
    state: &State,
    stack: &str,
    service: &str,
    options: &Options,
    slot: u32,
) -> Vec<Arc<DataLocation>> {
    let named = sources(service, options, slot).filter(Source::pins);
    let named = named.filter_map(|source| locate(state, stack, &source.name));
    let anonymous = state
        .slot_locations(service, slot)
        .filter(|volume| volume.stack == stack && !is_covered(state, volume, options));
    let mut volumes: Vec<_> =
        named.chain(anonymous.cloned()).filter(|volume| !volume.nodes.is_empty()).collect();
    volumes.dedup();
    volumes
}

/// As [`pinning`], by records alone: what a log entry is checked against.
pub(crate) fn recorded<'a>(state: &'a State, task: &'a Task) -> impl Iterator<Item = &'a Arc<DataLocation>> {
    let stack = state.service(&task.service).and_then(|service| pinning_stack(state, service, &task.spec));
    stack.into_iter().flat_map(move |stack| {
        let named = sources_of(task)
            .filter(Source::pins)
            .filter_map(move |source| state.location(stack, &source.name));
        let anonymous = anonymous(state, &task.spec, task.slot);
        named.chain(anonymous.filter(move |volume| volume.stack == stack))
    })
}

/// The records that the volumes of a task lack when it is placed on this node.
#[must_use]
pub(crate) fn claims(state: &State, task: &Task, node: &Node) -> Vec<DataLocation> {
    let stack = state.service(&task.service).and_then(|service| pinning_stack(state, service, &task.spec));
    let Some(stack) = stack else { return Vec::new() };
    let names: BTreeSet<String> =
        sources_of(task).filter(Source::can_be_claimed).map(|source| source.name).collect();
    let claim = |name: String| match locate(state, stack, &name) {
        Some(derived) => DataLocation::clone(&derived),
        None => DataLocation {
            stack: stack.to_owned(),
            name,
            nodes: [(node.id, node.name.clone())].into(),
            epoch: 1,
            slot: None,
            is_new: true,
        },
    };
    names.into_iter().filter(|name| state.location(stack, name).is_none()).map(claim).collect()
}

/// Whether a task's node may create a path: the stack has never had data there.
pub(crate) fn is_new_path(state: &State, stack: &str, task: &Task, path: &str) -> bool {
    let had_it = |other: &Arc<Task>| {
        other.node == task.node
            && other.running_since.is_some()
            && sources_of(other).any(|source| source.name == path)
    };
    let has_existed = match state.location(stack, path) {
        Some(location) => !location.is_new,
        None => state.tasks_in_slot(&task.service, task.slot).any(had_it),
    };

    // The node knows whether a disk is missing there, and asks the gate again.
    data_gate::volumes::create_empty(WantedData { has_existed, has_lost_its_mount: false }).is_some()
}

/// The tasks that mount or mounted a volume on its nodes, also those of services that were removed.
pub fn tasks_with<'a>(state: &'a State, volume: &'a DataLocation) -> impl Iterator<Item = &'a Arc<Task>> {
    let nodes = state.nodes().filter(|node| volume.allows(&node.id));
    nodes.flat_map(|node| state.tasks_on_node(&node.id)).filter(|task| {
        task.spec.container.labels.get(STACK_LABEL) == Some(&volume.stack)
            && (task.slot_volumes.contains(&volume.name)
                || sources_of(task).any(|source| source.name == volume.name))
    })
}

/// The names of the services that mount a volume now.
#[must_use]
pub fn services_with(state: &State, volume: &DataLocation) -> Vec<String> {
    let mounts = |service: &&Arc<Service>| match &volume.slot {
        Some((name, _)) => *name == service.spec.name && !is_covered(state, volume, &service.spec.options),
        None => group::all_sources(&service.spec).any(|source| source.name == volume.name),
    };
    let names =
        state.services_of_stack(&volume.stack).filter(mounts).map(|service| service.spec.name.clone());
    names.collect::<BTreeSet<_>>().into_iter().collect()
}

/// What a task of `spec` in this slot of `service` would write that `other` writes too, so that the two must not run at
/// once; in words. Outside of stacks only volumes count: Swarm knows nothing of what is behind a bind mount.
#[must_use]
pub fn overlap(state: &State, spec: &TaskSpec, slot: u32, other: &Task) -> Option<String> {
    if spec.options.allow_overlap {
        return None;
    }
    let is_of_stack = state.stack_of(&spec.container).is_some();
    // As the agent decides it: a path includes what is below it.
    let is_within = |inner: &Source<'_>, outer: &Source<'_>| Path::new(&inner.name).starts_with(&outer.name);
    let mut own = written(spec, slot).filter(|source| is_of_stack || source.mount.kind == Kind::Volume);
    let shared = own.find(|own| {
        written(&other.spec, other.slot).any(|theirs| is_within(own, &theirs) || is_within(&theirs, own))
    });
    let is_same_slot = is_of_stack && other.slot == slot && other.spec.service_name == spec.service_name;
    let anonymous = other.slot_volumes.first().filter(|_| is_same_slot);
    shared.map(|source| title(&source.name)).or_else(|| anonymous.map(|name| title(name)))
}

/// Whether a task is the one writer of data that other nodes can reach too, as on a network file system. Nothing can stop
/// it while its node is silent, so no other node may take over.
#[must_use]
pub fn is_only_writer(state: &State, service: &Service, task: &Task) -> bool {
    let Some(stack) = pinning_stack(state, service, &task.spec) else { return false };
    let is_on_several = |source: &Source<'_>| {
        source.mount.storage() == Storage::Network
            || state.location(stack, &source.name).is_some_and(|volume| volume.nodes.len() > 1)
    };
    service.spec.replicas == 1
        && !service.spec.options.allow_overlap
        && sources_of(task).any(|source| source.mount.writes_data() && is_on_several(&source))
}

/// The node that has the data of a slot, if it has any.
#[must_use]
pub fn last_node(state: &State, task: &Task) -> Option<NodeId> {
    let earlier = || state.tasks_in_slot(&task.service, task.slot).filter(|other| other.was_prepared());
    let is_colocated =
        state.service(&task.service).is_some_and(|service| !service.spec.affinity.group.is_empty());
    // Somebody asked for it to leave.
    if !(has_local_state(&task.spec) || is_colocated)
        || earlier().any(|other| other.moves && other.is_wanted())
    {
        return None;
    }
    let before_records = || earlier().max_by_key(|other| other.made_in)?.node;
    state.slot_nodes.get(&(task.service, task.slot)).copied().or_else(before_records)
}

/// `volume shop_db is on node n1`, and what is wrong with that node.
#[must_use]
pub fn whereabouts(state: &State, volume: &DataLocation) -> String {
    let place = format!("{} is on {}", volume.title(), volume.place());
    let nodes: Vec<_> = volume.nodes.keys().filter_map(|id| state.node(id)).collect();
    match nodes.as_slice() {
        [] => format!("{}; {}", loss(volume), remedy::remedy(state, &volume.name)),
        [node] => match crate::placement::unavailability(node) {
            Some(reason) => format!("{place}, which {}", reason.summary()),
            None => place,
        },
        _ => place,
    }
}

/// `volume shop_db was on node n1, which was removed`.
pub(crate) fn loss(volume: &DataLocation) -> String {
    let fate = if volume.nodes.contains_key(&NodeId::NOWHERE) { "no longer has it" } else { "was removed" };
    format!("{} was on {}, which {fate}", volume.title(), volume.place())
}
