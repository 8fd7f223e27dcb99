//! What each node and each task has to do with a [`Volume`], and what the leader decides about volumes.
//!
//! Volumes that the same tasks mount form a [`group`]: they move, are copied and fail over together. The states that a volume
//! goes through are in [`crate::object::volume::life`].

pub(crate) mod apply;
mod copies;
pub mod failover;
pub mod group;
mod leader;
pub mod moves;
pub mod owner;
pub mod problems;
pub mod remedy;
mod retention;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use container_spec::mount::Kind;
use container_spec::mount::cluster::Options;
use data_gate::volumes::WantedData;

use super::protection;
use crate::command::VolumeChange;
use crate::ids::NodeId;
use crate::object::volume::Pending;
use crate::object::{Availability, DataLocation, Node, Service, Task, TaskSpec, Volume};
use crate::state::State;
use crate::volume::{self, Source};

pub(crate) use self::failover::Fences;
pub(crate) use self::leader::plan;
pub(crate) use self::retention::Pauses;

/// What a node is to a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The node has the live data.
    Holder,
    /// The node keeps a copy, or a move leads to it.
    Copy,
    /// The node is to get rid of its data.
    Remove,
}

/// What a node has to do about a volume. With `None` it leaves its data alone.
#[must_use]
pub fn role(state: &State, volume: &Volume, node: &NodeId) -> Option<Role> {
    let is_confirmed = volume.pending().is_none();
    let is_learning = protection::is_learning(state);

    if volume.node() == Some(*node) {
        return if is_confirmed || !is_learning { Some(Role::Holder) } else { None };
    }
    // A host that has joined again may have all that is left.
    if is_learning || volume.other_disks.duplicate == Some(*node) {
        return None;
    }

    let copy = volume.copies.get(node)?;
    let is_move_target = volume.moving().is_some_and(|transfer| transfer.to == *node);
    let had_live_data = copy.handed_over != 0 || volume.other_disks.outdated.contains_key(node);
    if copy.is_wanted || is_move_target && (is_confirmed || !had_live_data) {
        return Some(Role::Copy);
    }

    // What a node has stays until the volume's own node has confirmed that it can use the live data.
    if !is_confirmed || is_gone(state, volume) {
        return None;
    }
    Some(Role::Remove)
}

/// Whether a volume's node was removed from the cluster, or no longer has it.
#[must_use]
pub fn is_gone(state: &State, volume: &Volume) -> bool {
    !volume.is_removed() && volume.node().and_then(|node| state.node(&node)).is_none()
}

/// Whether its node is copying another volume or a backup into it.
pub(crate) fn is_being_filled(state: &State, volume: &Volume) -> bool {
    matches!(volume.pending(), Some(Pending::Create(Some(_))))
        && volume.error.is_empty()
        && !failover::is_lost(state, volume)
}

/// The node whose disk takes over from a holder that is gone, unless another one may have later data.
pub(crate) fn successor<'a>(state: &'a State, volume: &Volume) -> Option<&'a Arc<Node>> {
    let is_outdated = protection::in_trash(state, &volume.name)
        .any(|(.., entry)| entry.id == volume.id && entry.epoch > volume.epoch);
    let is_recovering = protection::awaited(state).next().is_some();
    if is_outdated || is_recovering {
        return None;
    }

    state.node(&volume.other_disks.duplicate?)
}

/// How long a node may use a volume from the moment it asked. The State must be the newest.
#[must_use]
pub fn lease(state: &State, node: &NodeId, name: &str, id: u64, epoch: u64) -> Option<Duration> {
    let volume = state.cluster_volume(name).filter(|volume| volume.id == id && volume.epoch == epoch)?;
    if volume.node() != Some(*node) || volume.fence().is_some() {
        return None;
    }
    volume.options.failover.as_ref().map(|failover| failover.lease)
}

/// Whether a mount can refer to a volume that the controllers know. With `x-per-node`, each node has its own instead.
fn is_named_volume(source: &Source<'_>) -> bool {
    source.mount.kind == Kind::Volume && !source.mount.volume.per_node
}

/// The volumes that a slot mounts, whatever driver its mounts name.
pub fn of_slot<'a>(state: &'a State, spec: &'a TaskSpec, slot: u32) -> impl Iterator<Item = &'a Arc<Volume>> {
    let mut names: Vec<String> = Vec::new();
    if !state.volumes.is_empty() {
        let sources = volume::sources(&spec.service_name, &spec.options, slot);
        names.extend(sources.filter(is_named_volume).map(|source| source.name));
        names.extend(volume::anonymous(state, spec, slot).map(|location| location.name.clone()));
    }

    let volumes = names.into_iter().filter_map(|name| state.volume(&name));
    volumes.filter(move |volume| is_meant_by_task(state, spec, volume))
}

/// Whether a task that mounts a volume's name gets that volume, and not its node's own one of the same name.
fn is_meant_by_task(state: &State, spec: &TaskSpec, volume: &Volume) -> bool {
    if volume.is_cluster_wide() {
        return true;
    }
    let Some(stack) = state.stack_of(&spec.container) else { return false };
    state.location(&stack.name, &volume.name).is_some_and(|location| volume.is_meant_by(location))
}

fn is_global(state: &State, task: &Task) -> bool {
    state.service(&task.service).is_some_and(|service| service.spec.mode.is_global())
}

/// As [`of_slot`]. The task of a global service has its own node's volumes instead.
pub(crate) fn of_task<'a>(state: &'a State, task: &'a Task) -> impl Iterator<Item = &'a Arc<Volume>> {
    let volumes = if is_global(state, task) { None } else { Some(of_slot(state, &task.spec, task.slot)) };
    volumes.into_iter().flatten()
}

fn mounts(task: &Task, name: &str) -> bool {
    task.slot_volumes.iter().any(|own| own == name)
        || volume::sources_of(task).any(|source| source.mount.kind == Kind::Volume && source.name == name)
}

/// The tasks that mount or mounted a volume of this name, on whatever node.
pub fn tasks_with<'a>(state: &'a State, name: &'a str) -> impl Iterator<Item = &'a Arc<Task>> {
    state.tasks().filter(move |task| mounts(task, name))
}

/// The names of the services that mount a volume of this name.
#[must_use]
pub fn services_with(state: &State, name: &str) -> Vec<String> {
    let names = services_mounting(state, name).map(|service| service.spec.name.clone());
    names.collect::<BTreeSet<_>>().into_iter().collect()
}

/// The services that mount a volume of this name.
pub fn services_mounting<'a>(state: &'a State, name: &'a str) -> impl Iterator<Item = &'a Arc<Service>> {
    let anonymous = state.locations().filter(|record| record.name == name && record.slot.is_some());
    let owners: Vec<String> = anonymous.flat_map(|record| volume::services_with(state, record)).collect();
    state.services().filter(move |service| {
        owners.contains(&service.spec.name)
            || volume::group::all_sources(&service.spec)
                .any(|source| is_named_volume(&source) && source.name == name)
    })
}

/// Why a name cannot come to refer to the volume on this node everywhere: some task would lose its own data by that.
pub(crate) fn name_obstacle(state: &State, name: &str, node: &NodeId) -> Option<String> {
    let is_elsewhere =
        |location: &&Arc<DataLocation>| location.name == name && !location.nodes.keys().eq([node]);
    if let Some(location) = state.locations().find(is_elsewhere) {
        return Some(format!("stack {} has a volume {name} on another node", location.stack));
    }

    let mut others = tasks_with(state, name).filter(|task| task.holds_resources());
    let other = others.find(|task| task.node != Some(*node) || is_global(state, task))?;
    Some(format!("service {} has a volume {name} of its own on each node", other.spec.service_name))
}

/// The changes that give records to a task's volumes of the driver `cluster`, when it is placed on this node.
pub(crate) fn claims(state: &State, task: &Task, node: &Node) -> Vec<VolumeChange> {
    let mut sources: Vec<Source<'_>> =
        volume::sources_of(task).filter(|source| source.mount.is_of_cluster()).collect();
    sources.retain(|source| state.cluster_volume(&source.name).is_none());
    sources.sort_by(|one, other| one.name.cmp(&other.name));
    sources.dedup_by(|one, other| one.name == other.name);

    let stack = state.stack_of(&task.spec.container).map(|stack| stack.name.as_str());
    sources.into_iter().map(|source| claim(state, stack, source, node.id)).collect()
}

fn claim(state: &State, stack: Option<&str>, source: Source<'_>, node: NodeId) -> VolumeChange {
    let location = stack.and_then(|stack| volume::locate(state, stack, &source.name));
    let has_existed = location.is_some_and(|location| !location.is_new);
    let pending =
        match data_gate::volumes::create_empty(WantedData { has_existed, has_lost_its_mount: false }) {
            Some(_) => Pending::Claim,
            None => Pending::Adopt,
        };

    // Only the stack that owns a volume sets its labels and options.
    let mut labels = BTreeMap::new();
    let mut options = Options::default();
    if volume::plan::other_owner(state, stack.unwrap_or_default(), &source.name).is_none() {
        labels.clone_from(&source.mount.volume.labels);
        options = Options::parse(&source.mount.volume.options).unwrap_or_default();
    }

    VolumeChange::Create { name: source.name, node, labels, options, pending }
}

/// Whether the volumes of a task let it be placed on this node now.
pub(crate) fn admit(state: &State, task: &Task, node: &NodeId) -> bool {
    if is_global(state, task) {
        return true;
    }
    let lacks_record =
        |source: Source<'_>| source.mount.is_of_cluster() && state.cluster_volume(&source.name).is_none();
    if volume::sources_of(task).any(lacks_record) {
        return false;
    }
    of_slot(state, &task.spec, task.slot).all(|volume| volume.node() == Some(*node) && !volume.stops_tasks())
}

/// Whether a task has to stop, because one of its volumes is being moved or replaced, or is elsewhere by now.
pub(crate) fn evicts(state: &State, task: &Task) -> bool {
    task.node.is_some()
        && of_slot(state, &task.spec, task.slot)
            .any(|volume| volume.stops_tasks() || volume.node() != task.node)
}

/// The drained node on which a task may still run, because its volumes have yet to leave it.
pub(crate) fn drained_holder<'a>(state: &'a State, task: &'a Task) -> Option<&'a Arc<Node>> {
    let is_leaving = |volume: &&Arc<Volume>| {
        volume.moving().is_some() || volume.move_failure.as_ref().is_some_and(|failure| failure.is_drain)
    };
    let of_group =
        state.service(&task.service).and_then(|service| super::colocation::volumes(state, &service.spec));
    let of_group = of_group.into_iter().flatten().filter_map(|record| state.volume(&record.name));
    let holder =
        state.node(&of_slot(state, &task.spec, task.slot).chain(of_group).find(is_leaving)?.node()?)?;
    let is_job = state.service(&task.service).is_none_or(|service| service.spec.mode.is_job());
    (holder.is_ready() && holder.availability == Availability::Drain && !is_job).then_some(holder)
}

/// Why the cluster cannot manage volumes on a node.
pub(crate) fn version_obstacle(node: &Node) -> Option<String> {
    if node.description.agent_generation >= crate::generation::CLUSTER_VOLUME {
        return None;
    }
    Some(format!(
        "the agent of node {} is too old to move, copy or back up volumes; upgrade it first",
        node.name
    ))
}
