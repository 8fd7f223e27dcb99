//! Volumes that the cluster owns, and what the leader decides about them.
//!
//! ```text
//! move:      Copying ──► Precopied ──► Finishing ──► the target holds it, in the next epoch
//!               ▲  the tasks run          │ the tasks are stopped
//!               └──── a node was lost ────┘
//! failover:  the holder is lost ──► fence: no more leases ──► the last lease ends ──► a copy holds it
//! ```
//!
//! Volumes that the same tasks mount form a [`group`]: they move, are copied and fail over together.

pub(crate) mod apply;
mod copies;
pub mod failover;
pub mod group;
pub mod moves;
pub mod owner;
pub mod problems;
pub mod remedy;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use container_spec::mount::Kind;
use container_spec::mount::cluster::Options;

use self::group::Groups;
use super::protection;
use crate::command::plan::Outcome;
use crate::command::{Change, VolumeChange};
use crate::generation;
use crate::ids::NodeId;
use crate::object::cluster_volume::{ClusterVolume, Pending};
use crate::object::{Availability, Node, Service, Task, TaskSpec};
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::{self, Source};

pub(crate) use self::failover::Fences;

/// What a node is to a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It has the live data.
    Holder,
    /// It keeps a copy, or a move leads to it.
    Copy,
    /// It is to get rid of its data.
    Remove,
}

/// What a node has to do about a volume; `None`: leave its data alone.
#[must_use]
pub fn role(state: &State, volume: &ClusterVolume, node: &NodeId) -> Option<Role> {
    let is_holder = volume.holder.as_ref() == Some(node);
    if (!is_holder || volume.pending.is_some()) && protection::is_learning(state) {
        return None;
    }
    if is_holder {
        return Some(Role::Holder);
    }
    // A host that has joined again may have all that is left.
    let copy = volume.copies.get(node).filter(|_| volume.also_on.as_ref() != Some(node))?;
    // What a node has stays as it is until the holder has confirmed that it can use its own.
    let is_confirmed = volume.pending.is_none();
    let is_target = volume.moving.as_ref().is_some_and(|moving| moving.to == *node);
    let had_live_data = copy.handed_over != 0 || volume.other_data.contains_key(node);
    if copy.is_wanted || is_target && (is_confirmed || !had_live_data) {
        return Some(Role::Copy);
    }
    (is_confirmed && !is_gone(state, volume)).then_some(Role::Remove)
}

/// Whether its node was removed, or no longer has it.
#[must_use]
pub fn is_gone(state: &State, volume: &ClusterVolume) -> bool {
    volume.holder.is_some_and(|holder| state.node(&holder).is_none())
}

/// Whether its node is copying another volume or a backup into it.
pub(crate) fn is_being_filled(state: &State, volume: &ClusterVolume) -> bool {
    matches!(volume.pending, Some(Pending::Create(Some(_))))
        && volume.error.is_empty()
        && !failover::is_lost(state, volume)
}

/// The node whose disk takes over from a holder that is gone, unless another one may have later data.
pub(crate) fn successor<'a>(state: &'a State, volume: &ClusterVolume) -> Option<&'a Arc<Node>> {
    let is_outdated = protection::in_trash(state, &volume.name)
        .any(|(.., entry)| entry.id == volume.id && entry.epoch > volume.epoch);
    state.node(&volume.also_on?).filter(|_| !is_outdated && protection::awaited(state).next().is_none())
}

/// How long a node may use a volume from the moment it asked. The State must be the newest.
#[must_use]
pub fn lease(state: &State, node: &NodeId, name: &str, id: u64, epoch: u64) -> Option<Duration> {
    let volume = state.cluster_volume(name).filter(|volume| volume.id == id && volume.epoch == epoch)?;
    let is_entitled = volume.holder.as_ref() == Some(node) && volume.fence.is_none();
    volume.options.failover.as_ref().filter(|_| is_entitled).map(|failover| failover.lease)
}

fn may_mean_one(source: &Source<'_>) -> bool {
    source.mount.kind == Kind::Volume && !source.mount.volume.per_node
}

/// The volumes with an ID that a slot mounts, whatever driver its mounts name.
pub fn of_slot<'a>(
    state: &'a State,
    spec: &'a TaskSpec,
    slot: u32,
) -> impl Iterator<Item = &'a Arc<ClusterVolume>> {
    let has_any = !state.cluster_volumes.is_empty();
    let named = volume::sources(&spec.service_name, &spec.options, slot).take_while(move |_| has_any);
    let named = named.filter(may_mean_one).map(|source| source.name);
    let anonymous = has_any.then(|| volume::anonymous(state, spec, slot)).into_iter().flatten();
    let is_meant = move |volume: &&Arc<ClusterVolume>| {
        let record = |stack: &Arc<crate::Stack>| state.volume(&stack.name, &volume.name);
        !volume.is_plain
            || state
                .stack_of(&spec.container)
                .and_then(record)
                .is_some_and(|record| volume.is_meant_by(record))
    };
    named
        .chain(anonymous.map(|record| record.name.clone()))
        .filter_map(|name| state.known_volume(&name))
        .filter(is_meant)
}

/// As [`of_slot`]. The task of a global service has those of its own node instead.
pub(crate) fn of_task<'a>(state: &'a State, task: &'a Task) -> impl Iterator<Item = &'a Arc<ClusterVolume>> {
    let is_global = || state.service(&task.service).is_some_and(|service| service.spec.mode.is_global());
    of_slot(state, &task.spec, task.slot).filter(move |_| !is_global())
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
    let anonymous = state.volumes().filter(|record| record.name == name && record.slot.is_some());
    let owners: Vec<String> = anonymous.flat_map(|record| volume::services_with(state, record)).collect();
    state.services().filter(move |service| {
        owners.contains(&service.spec.name)
            || volume::group::all_sources(&service.spec)
                .any(|source| may_mean_one(&source) && source.name == name)
    })
}

/// Why a name cannot come to mean the volume on this node everywhere: some task would lose its own data by it.
pub(crate) fn name_obstacle(state: &State, name: &str, node: &NodeId) -> Option<String> {
    let is_elsewhere = |record: &&Arc<crate::Volume>| record.name == name && !record.nodes.keys().eq([node]);
    if let Some(record) = state.volumes().find(is_elsewhere) {
        return Some(format!("stack {} has a volume {name} on another node", record.stack));
    }
    let is_global =
        |task: &Task| state.service(&task.service).is_some_and(|service| service.spec.mode.is_global());
    let mut others = tasks_with(state, name).filter(|task| task.holds_resources());
    let other = others.find(|task| task.node != Some(*node) || is_global(task))?;
    Some(format!("service {} has a volume {name} of its own on each node", other.spec.service_name))
}

/// The records that a task's volumes of the driver `cluster` lack when it is placed on this node.
pub(crate) fn claims(state: &State, task: &Task, node: &Node) -> Vec<VolumeChange> {
    let mut sources: Vec<Source<'_>> =
        volume::sources_of(task).filter(|source| source.mount.is_of_cluster()).collect();
    sources.retain(|source| state.cluster_volume(&source.name).is_none());
    sources.sort_by(|one, other| one.name.cmp(&other.name));
    sources.dedup_by(|one, other| one.name == other.name);
    let stack = state.stack_of(&task.spec.container);
    let claim = |source: Source<'_>| {
        let known = stack.and_then(|stack| volume::locate(state, &stack.name, &source.name));
        let owner = volume::plan::other_owner(state, stack.map_or("", |stack| &stack.name), &source.name);
        let declared = owner.is_none().then_some(&source.mount.volume);
        VolumeChange::Create {
            node: node.id,
            labels: declared.map(|volume| volume.labels.clone()).unwrap_or_default(),
            options: declared.and_then(|volume| Options::parse(&volume.options).ok()).unwrap_or_default(),
            pending: if known.is_some_and(|known| !known.is_new) { Pending::Adopt } else { Pending::Claim },
            name: source.name,
        }
    };
    sources.into_iter().map(claim).collect()
}

/// Whether the cluster volumes of a task let it be placed on this node now.
pub(crate) fn admit(state: &State, task: &Task, node: &NodeId) -> bool {
    let is_known =
        |source: Source<'_>| !source.mount.is_of_cluster() || state.cluster_volume(&source.name).is_some();
    let is_global = state.service(&task.service).is_some_and(|service| service.spec.mode.is_global());
    is_global
        || volume::sources_of(task).all(is_known)
            && of_slot(state, &task.spec, task.slot)
                .all(|volume| volume.holder == Some(*node) && !volume.stops_tasks())
}

/// Whether a task has to stop: a volume of it is being moved, or is elsewhere by now.
pub(crate) fn evicts(state: &State, task: &Task) -> bool {
    task.node.is_some()
        && of_slot(state, &task.spec, task.slot)
            .any(|volume| volume.stops_tasks() || volume.holder != task.node)
}

/// The drained node on which a task may still run, because its volumes have yet to leave it.
pub(crate) fn drained_holder<'a>(state: &'a State, task: &'a Task) -> Option<&'a Arc<Node>> {
    let is_leaving = |volume: &&Arc<ClusterVolume>| {
        volume.moving.is_some() || volume.move_failure.as_ref().is_some_and(|failure| failure.is_drain)
    };
    let of_group =
        state.service(&task.service).and_then(|service| super::colocation::volumes(state, &service.spec));
    let of_group = of_group.into_iter().flatten().filter_map(|record| state.known_volume(&record.name));
    let holder =
        state.node(&of_slot(state, &task.spec, task.slot).chain(of_group).find(is_leaving)?.holder?)?;
    let is_job = state.service(&task.service).is_none_or(|service| service.spec.mode.is_job());
    (holder.is_ready() && holder.availability == Availability::Drain && !is_job).then_some(holder)
}

/// Why a node cannot have cluster volumes.
pub(crate) fn version_obstacle(node: &Node) -> Option<String> {
    let is_old = node.description.agent_generation < crate::generation::CLUSTER_VOLUME;
    is_old
        .then(|| format!("the agent of node {} is too old for cluster volumes; upgrade it first", node.name))
}

/// Decides about all cluster volumes, and about those of stacks on drained nodes.
pub(crate) fn plan(state: &State, fences: &mut Fences, now: Timestamp) -> Outcome {
    let mut outcome = Outcome::default();
    fences.follow(state, now);
    let has_drained = || state.nodes().any(|node| node.availability == Availability::Drain);
    if !state.records_cluster_volumes() || protection::is_learning(state) {
        return outcome;
    }
    let mut changes = owner::plan(state);
    if state.records_disks() {
        identify(state, now, &mut changes, &mut outcome);
    }
    let has_groups =
        state.cluster_volumes().chain(state.removed_cluster_volumes()).next().is_some() || has_drained();
    let groups = if has_groups { Groups::of(state) } else { Groups::default() };
    changes.extend(
        state
            .cluster_volumes()
            .filter(|volume| is_stillborn(state, volume))
            .map(|volume| VolumeChange::Remove { name: volume.name.clone() }),
    );
    failover::plan(state, &groups, fences, now, &mut changes, &mut outcome);
    moves::advance(state, &groups, now, &mut changes, &mut outcome);
    moves::drain(state, &groups, now, &mut changes, &mut outcome);
    copies::plan(state, &groups, now, &mut changes, &mut outcome);
    outcome.changes = changes.into_iter().map(|change| Change::Volume(Box::new(change))).collect();
    outcome
}

/// Whether the node that the scheduler chose for a new volume cannot create it, so that the next task may try another.
fn is_stillborn(state: &State, volume: &ClusterVolume) -> bool {
    volume.pending == Some(Pending::Claim)
        && failover::is_lost(state, volume)
        && !tasks_with(state, &volume.name).any(|task| task.holds_resources())
}

/// Gives IDs to the volumes of stacks that have none, and looks after those that do.
fn identify(state: &State, now: Timestamp, changes: &mut Vec<VolumeChange>, outcome: &mut Outcome) {
    let exists = |record: &&Arc<crate::Volume>| {
        !record.is_new && record.nodes.len() == 1 && !record.name.starts_with('/')
    };
    for record in state.volumes().filter(exists).filter(|record| state.known_volume(&record.name).is_none()) {
        let node = record.nodes.keys().find_map(|id| state.node(id));
        let node = node.filter(|node| node.description.agent_generation >= generation::PROTECTION);
        changes.extend(node.map(|node| VolumeChange::Identify { name: record.name.clone(), node: node.id }));
    }
    for volume in state.known_volumes() {
        if is_gone(state, volume) && successor(state, volume).is_some() {
            changes.push(VolumeChange::Follow { name: volume.name.clone() });
        }
        match volume.keep_all_until {
            Some(until) if until <= now => {
                changes.push(VolumeChange::ResumeRetention { name: volume.name.clone() });
            }
            Some(until) => outcome.look_again(until),
            None => {}
        }
    }
}
