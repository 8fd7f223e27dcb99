//! Applies changes of volumes. Each is checked against the State as it is now, so one that comes late or twice does no harm.
//!
//! No data is deleted here: a change only tells nodes what they may give up. The three files that do so are `removal.rs`,
//! `replace.rs` and `failover.rs`, and each needs a permit of the gate.

mod create;
pub(crate) mod disks;
mod failover;
mod moves;
mod removal;
mod replace;
mod report;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use container_spec::mount::backup::GRACE_PERIOD;
use container_spec::mount::cluster::Options;

use crate::command::VolumeChange;
use crate::event::Event;
use crate::generation::COUNTED_PAUSES;
use crate::ids::{NodeId, ServiceId};
use crate::object::volume::{EmptyCheck, Pending, Transition, TransitionError, VolumeCopy};
use crate::object::{DataLocation, Volume};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::{cluster, protection};

pub(crate) use self::removal::{LiveData, forget, retire};

/// Applies a change that is a command of its own. One that changes nothing leaves the State's version as it is.
pub(crate) fn command(
    state: &mut State,
    change: &VolumeChange,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let mut next = state.clone();
    next.begin();

    let events = carry_out(&mut next, change, at)?;
    if !events.is_empty() {
        *state = next;
    }
    Ok(events)
}

/// Applies a change within a write that has begun: all of it, or nothing.
pub(crate) fn carry_out(
    state: &mut State,
    change: &VolumeChange,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let mut next = state.clone();
    write(&mut next, change, at)?;

    let mut events = Vec::new();
    for name in names(state, change) {
        if next.volumes.get(&name) != state.volumes.get(&name) {
            events.push(Event::VolumeChanged(name));
        }
    }
    if *change == VolumeChange::ResumeClusterRetention && next.protection != state.protection {
        events.push(Event::ProtectionChanged);
    }

    *state = next;
    Ok(events)
}

/// The volumes that a change is about, and those that are moving together with them.
pub(crate) fn names(state: &State, change: &VolumeChange) -> BTreeSet<String> {
    let named: BTreeSet<String> = match change {
        VolumeChange::Create { name, .. }
        | VolumeChange::Relocate { name, .. }
        | VolumeChange::Configure { name, .. }
        | VolumeChange::PlaceCopies { name, .. }
        | VolumeChange::CheckEmpty { name, .. }
        | VolumeChange::FinishMove { name, .. }
        | VolumeChange::InterruptMove { name, .. }
        | VolumeChange::AbortMove { name, .. }
        | VolumeChange::ClearMoveFailure { name }
        | VolumeChange::Unfence { name }
        | VolumeChange::Identify { name, .. }
        | VolumeChange::Own { name, .. }
        | VolumeChange::Follow { name }
        | VolumeChange::ResumeRetention { name }
        | VolumeChange::Purge { name, .. }
        | VolumeChange::Remove { name, .. } => [name.clone()].into(),
        VolumeChange::ResumeClusterRetention => BTreeSet::new(),
        VolumeChange::Replace(all) => all.iter().map(|one| one.volume.name.clone()).collect(),
        VolumeChange::StartMove { volumes, .. } | VolumeChange::Fence { volumes, .. } => {
            volumes.iter().cloned().collect()
        }
        VolumeChange::FailOver { volumes, .. } => volumes.iter().map(|(name, _)| name.clone()).collect(),
        VolumeChange::Report { reports, .. } => reports.iter().map(|report| report.name.clone()).collect(),
    };

    let mut names = named.clone();
    for name in &named {
        if let Some(transfer) = state.volume(name).and_then(|volume| volume.moving()) {
            names.extend(transfer.volumes.iter().cloned());
        }
    }
    names
}

/// Whether a volume would keep fewer backups with these options.
fn keeps_less(state: &State, name: &str, options: &Options) -> bool {
    let old = state.volume(name).and_then(|volume| volume.options.backup.as_ref());
    if let Some(new) = &options.backup {
        return new.keeps_less_than(old);
    }

    // A volume that loses its own policy gets the cluster's.
    let Some(policy) = &state.protection.policy else { return false };
    state.records(COUNTED_PAUSES) && old.is_some() && policy.backup.keeps_less_than(old)
}

fn write(state: &mut State, change: &VolumeChange, at: Timestamp) -> Result<(), Refusal> {
    match change {
        VolumeChange::Create { name, node, labels, options, pending } => {
            create::create(state, name, *node, pending, at)?;
            update(state, name, |volume| {
                volume.labels.extend(labels.clone());
                configure(volume, options);
            })
        }
        VolumeChange::Identify { name, node } => create::identify(state, name, *node, at),
        VolumeChange::Follow { name } => disks::follow(state, name),
        VolumeChange::Report { node, reports } => {
            report::apply(state, *node, reports, at);
            Ok(())
        }

        VolumeChange::Configure { name, options } => {
            let keeps_less = keeps_less(state, name, options);
            update(state, name, |volume| {
                if keeps_less {
                    volume.backups.keep_all_until = Some(at.plus(GRACE_PERIOD));
                }
                configure(volume, options);
            })
        }
        VolumeChange::ResumeClusterRetention => {
            if let Some(policy) = &mut state.protection_mut().policy {
                policy.keep_all_until.take_if(|until| *until <= at);
            }
            state.index.cluster_volumes = state.version;
            Ok(())
        }
        VolumeChange::ResumeRetention { name } => update(state, name, |volume| {
            if volume.backups.keep_all_until.is_some_and(|until| until <= at) {
                volume.backups.keep_all_until = None;
            }
        }),
        VolumeChange::Own { name, ownership } => {
            update(state, name, |volume| volume.ownership.clone_from(ownership))
        }
        VolumeChange::PlaceCopies { name, group, nodes } => {
            place_copies(state, name, group, nodes);
            Ok(())
        }
        VolumeChange::CheckEmpty { name, node, every } => {
            if state.cluster_volume(name).is_none() {
                create::create(state, name, *node, &Pending::Adopt, at)?;
            }
            update(state, name, |volume| {
                let check = EmptyCheck { every: *every, was_empty: volume.is_known_empty() };
                volume.empty_check = if every.is_zero() { None } else { Some(check) };
            })
        }

        VolumeChange::StartMove { volumes, from, to, limits, is_drain } => {
            moves::start(state, volumes, *from, *to, *limits, *is_drain, at)
        }
        VolumeChange::FinishMove { name, attempt } => moves::stop_tasks(state, name, *attempt, at),
        VolumeChange::InterruptMove { name, attempt } => moves::interrupt(state, name, *attempt, at),
        VolumeChange::AbortMove { name, attempt, reason } => moves::abort(state, name, *attempt, reason, at),
        VolumeChange::ClearMoveFailure { name } => update(state, name, |volume| volume.move_failure = None),

        VolumeChange::Fence { volumes, from, to } => {
            volumes.iter().try_for_each(|name| failover::fence(state, name, *from, *to, at))
        }
        VolumeChange::Unfence { name } => failover::unfence(state, name),

        // The changes that give up data.
        VolumeChange::FailOver { volumes, to, permitted } => {
            for (name, fence) in volumes {
                failover::fail_over(state, name, *fence, *to, *permitted, at)?;
            }
            Ok(())
        }
        VolumeChange::Replace(all) => all.iter().try_for_each(|one| replace::replace(state, one, at)),
        VolumeChange::Relocate { name, node, permitted } => {
            replace::adopt(state, name, *node, *permitted, at)
        }
        VolumeChange::Remove { name, permitted } => removal::move_to_trash(state, name, *permitted, at),
        VolumeChange::Purge { name, permitted } => removal::purge(state, name, *permitted, at),
    }
}

fn refuse<T>(reason: String) -> Result<T, Refusal> {
    Err(Refusal::Volume { reason })
}

fn refusal(name: &str, error: TransitionError) -> Refusal {
    Refusal::Volume { reason: format!("volume {name} {error}") }
}

/// A copy of a volume's record, to change and put back.
fn find(state: &State, name: &str) -> Result<Volume, Refusal> {
    match state.volume(name) {
        Some(volume) => Ok(Volume::clone(volume)),
        None => Err(Refusal::NotFound { object: format!("volume {name}") }),
    }
}

fn update(state: &mut State, name: &str, change: impl FnOnce(&mut Volume)) -> Result<(), Refusal> {
    let mut volume = find(state, name)?;
    change(&mut volume);
    state.put_volume(volume);
    Ok(())
}

fn change_state(volume: &mut Volume, transition: Transition) -> Result<(), Refusal> {
    volume.change_state(transition).map_err(|error| refusal(&volume.name, error))
}

fn node_name(state: &State, id: &NodeId) -> Result<String, Refusal> {
    match state.node(id) {
        Some(node) => Ok(node.name.clone()),
        None => Err(Refusal::NotFound { object: format!("node {id}") }),
    }
}

/// Sets a volume's options, except that it never shrinks.
fn configure(volume: &mut Volume, options: &Options) {
    let options = Options { size: options.size.max(volume.options.size), ..options.clone() };
    if options == volume.options {
        return;
    }

    let old_destination = volume.options.backup.as_ref().map(|backup| &backup.to);
    let new_destination = options.backup.as_ref().map(|backup| &backup.to);
    if new_destination != old_destination {
        volume.backups.last = None;
        volume.backups.error.clear();
    }

    if let Some(failover) = &options.failover {
        volume.revision.longest_lease = volume.revision.longest_lease.max(failover.lease);
    }
    volume.options = options;
    volume.revision.current += 1;
}

/// Sets the nodes that are to have copies, and drops what is known about nodes that were removed.
fn place_copies(state: &mut State, name: &str, group: &[String], nodes: &[NodeId]) {
    let Some(known) = state.volumes.get(name) else { return };
    let mut volume = Volume::clone(known);
    let wanted = if volume.is_removed() { &[] } else { nodes };
    volume.group = group.to_vec();

    for node in wanted {
        if volume.node() != Some(*node) {
            volume.copies.entry(*node).or_default();
        }
    }
    volume.copies.retain(|node, _| state.node(node).is_some());

    for (node, copy) in &mut volume.copies {
        if wanted.contains(node) {
            copy.is_wanted = true;
        } else {
            *copy = VolumeCopy::unwanted(copy.handed_over);
        }
    }
    number_new_copies(state, &mut volume);
    state.put_volume(volume);
}

/// A node deletes a copy that is dropped. If it is wanted there again, the new number keeps a late report about the deleted
/// one from counting.
fn number_new_copies(state: &State, volume: &mut Volume) {
    if !state.records(COUNTED_PAUSES) {
        return;
    }

    for copy in volume.copies.values_mut() {
        if copy.is_wanted && copy.number == 0 {
            volume.serial += 1;
            copy.number = volume.serial;
        }
    }
}

/// Begins a volume's next epoch with a transition that gives it another node or other data. `left` is what the old node has
/// from now on.
fn begin_epoch(
    state: &mut State,
    mut volume: Volume,
    transition: Transition,
    left: VolumeCopy,
    at: Timestamp,
) -> Result<(), Refusal> {
    volume.epoch += 1;

    // Restored controllers, and data from the trash, do not know the latest epoch. The time is higher than any of them.
    let may_be_stale = state.protection.recovery.is_some() && cluster::failover::is_lost(state, &volume);
    if may_be_stale || matches!(transition, Transition::Replace { .. }) {
        volume.epoch = volume.epoch.max(at.0);
    }

    change_node(state, volume, transition, left)
}

/// The one place where a volume changes its node. The tasks of all stacks that mount it follow.
fn change_node(
    state: &mut State,
    mut volume: Volume,
    transition: Transition,
    left: VolumeCopy,
) -> Result<(), Refusal> {
    let locations = locations_of(state, &volume);
    let old_node = volume.node();
    change_state(&mut volume, transition)?;
    volume.error.clear();
    volume.move_failure = None;

    if volume.node().is_some()
        && let Some(outdated) = volume.other_disks.duplicate.take()
    {
        volume.copies.entry(outdated).or_default();
    }
    if let Some(old_node) = old_node.filter(|node| state.node(node).is_some()) {
        volume.copies.insert(old_node, left);
    }
    if let Some(node) = volume.node() {
        volume.node_name = node_name(state, &node)?;
        volume.copies.remove(&node);
        volume.other_disks.outdated.remove(&node);
        protection::needs_no_restore(state, &volume.name);
    }
    number_new_copies(state, &mut volume);

    let nodes = BTreeMap::from([(volume.pinned_node(), volume.node_name.clone())]);
    for location in locations {
        let mut moved = DataLocation::clone(&location);
        moved.nodes = nodes.clone();
        moved.epoch += 1;
        state.put_location(Arc::new(moved));
    }
    state.put_volume(volume);
    Ok(())
}

/// The locations of the stacks that mount a volume.
fn locations_of(state: &State, volume: &Volume) -> Vec<Arc<DataLocation>> {
    let named = state.locations().filter(|location| location.name == volume.name);
    named.filter(|location| volume.is_meant_by(location)).cloned().collect()
}

/// Copies stop counting until their nodes report a snapshot of the new data.
fn outdate_copies(volume: &mut Volume) {
    for copy in volume.copies.values_mut() {
        copy.snapshot.clear();
    }
}

/// Whether a change of a volume can make its tasks start, stop or go elsewhere.
fn concerns_tasks(old: &Volume, new: &Volume) -> bool {
    let only_gets_an_id = old.is_removed() && !new.is_cluster_wide() && !new.stops_tasks();
    if only_gets_an_id {
        return false;
    }

    old.node() != new.node()
        || old.is_removed() != new.is_removed()
        || old.moving().is_some() != new.moving().is_some()
        || old.stops_tasks() != new.stops_tasks()
        || old.move_failure.is_some() != new.move_failure.is_some()
        || old.scope != new.scope
}

impl State {
    /// Writes a volume's record, or drops that of a removed volume of which no node has data any more.
    pub(crate) fn put_volume(&mut self, volume: Volume) {
        let old = self.volumes.get(&volume.name).cloned().unwrap_or_default();
        if *old == volume {
            return;
        }
        self.index.cluster_volumes = self.version;

        if concerns_tasks(&old, &volume) {
            self.index.placement = self.version;
            let of_tasks = cluster::tasks_with(self, &volume.name).map(|task| task.service);
            let of_specs = cluster::services_mounting(self, &volume.name).map(|service| service.id);
            for service in of_tasks.chain(of_specs).collect::<Vec<ServiceId>>() {
                self.index.touch_service(service, self.version);
            }
        }

        // Assignments say whether a task may be resumed.
        if old.stays_on_its_node() != volume.stays_on_its_node() {
            self.touch_nodes(old.node().into_iter().chain(volume.node()).collect());
        }

        if volume.is_removed() && volume.copies.is_empty() {
            self.volumes.remove_mut(&volume.name);
        } else {
            self.volumes.insert_mut(volume.name.clone(), Arc::new(volume));
        }
    }
}
