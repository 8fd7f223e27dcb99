//! The events of volumes. One that gives up data says how to undo that.

use std::sync::Arc;

use super::{Before, Record};
use crate::object::Volume;
use crate::object::volume::{Pending, VolumeState};
use crate::state::State;
use crate::volume::cluster::owner;

pub(super) fn records(before: &Before, state: &State) -> Vec<Record> {
    let mut records = Vec::new();

    for old in before.volumes.values().filter(|old| !old.is_removed()) {
        match state.volume(&old.name) {
            None => records.push(removal(before, state, old)),
            Some(new) if Arc::ptr_eq(old, new) || old.scope != new.scope => {}
            Some(new) => {
                records.extend(new_place(state, old, new));
                records.extend(other_changes(old, new));
            }
        }
    }

    for new in state.cluster_volumes() {
        if before.volumes.get(&new.name).is_some_and(|old| !old.is_removed() && old.is_cluster_wide()) {
            continue;
        }
        // A stack's volume becomes the cluster's with its first move.
        let how = if new.is_new() { "was created" } else { "became a cluster volume" };
        records.push(record(new, "create", &format!("{how} on node {}", new.node_name)));
        records.extend(start_of_move(state, new));
    }
    records
}

fn record(volume: &Volume, action: &'static str, predicate: &str) -> Record {
    Record::new("volume", &volume.name, action, predicate)
        .with("node", &volume.node_name)
        .with("stack", owner::stack_of(volume))
}

fn removal(before: &Before, state: &State, old: &Volume) -> Record {
    let name = &old.name;
    let removed = record(old, "remove", "was removed");

    let is_renamed = |other: &&Arc<Volume>| {
        other.id == old.id && before.volumes.get(&other.name).is_none_or(|earlier| earlier.id != old.id)
    };
    if let Some(renamed) = state.volumes().find(is_renamed) {
        let undo = format!("ctl volume rename {} {name}", renamed.name);
        return removed.because(&format!("it was renamed to {}", renamed.name)).undone_by(&undo);
    }

    // What the old node is told to do with the live data.
    let left = state.volumes.get(name).and_then(|left| Some((left, left.copies.get(&old.node()?)?)));
    match left {
        _ if old.is_new() => removed.because("it never had data"),
        _ if old.fence().is_some() => removed.because("it was empty, so the failover does without it"),
        Some((_, copy)) if copy.handed_over == 0 => removed.because("its node no longer has it"),
        Some(_) if !old.is_on_own_disk() => removed.because("its plugin or device has no trash"),
        Some((left, _)) if left.trash_before_epoch == 0 => removed.because("it skips the trash"),
        Some(_) => {
            removed.because("its data goes to the trash").undone_by(&format!("ctl volume undelete {name}"))
        }
        None => removed,
    }
}

/// The event for a volume that has got other data or another node, or has begun to move.
fn new_place(state: &State, old: &Volume, new: &Volume) -> Option<Record> {
    let name = &new.name;
    let route = format!("from node {} to {}", old.node_name, new.node_name);

    if old.epoch != new.epoch && new.is_being_replaced() {
        let restored = record(new, "restore", "was given other data");
        if old.node().and_then(|node| state.node(&node)).is_none() {
            return Some(restored.because("its own data was lost"));
        }
        if matches!(new.pending(), Some(Pending::Replace { handed_over: 0, .. })) {
            let cause = format!("node {} sets the old data aside when it returns", old.node_name);
            return Some(restored.because(&cause));
        }
        let undo = format!("ctl volume undelete {name}");
        return Some(restored.because("the old data goes to the trash").undone_by(&undo));
    }

    if old.node() == new.node() {
        return if old.moving().is_none() { start_of_move(state, new) } else { None };
    }
    if *new.state() == VolumeState::Lost {
        let cause = format!("node {} does not have its data", old.node_name);
        return Some(record(new, "fail", "is missing").warning(&cause));
    }

    let Some(failover) = old.fence().and(new.last_failover.as_ref()) else {
        return Some(record(new, "moved", &format!("was moved {route}")));
    };
    let seconds = failover.loss.as_secs() + 1;
    let cause = format!("a copy took its place; writes of the last {seconds} s are missing");
    let failed_over = record(new, "failover", &format!("failed over {route}")).warning(&cause);
    if old.node().and_then(|node| state.node(&node)).is_none() {
        return Some(failed_over);
    }

    // The name under which the old node keeps its data when it returns.
    let kept = format!("{name}.kept-{}-{}", old.id / 1000, old.epoch);
    Some(
        failed_over.undone_by(&format!("ctl volume rename --replace --node {} {kept} {name}", old.node_name)),
    )
}

fn start_of_move(state: &State, volume: &Volume) -> Option<Record> {
    let transfer = volume.moving()?;
    let target = state.node(&transfer.to).map_or("", |node| &node.name);
    let cause = if transfer.is_drain { "its node is being drained" } else { "" };
    Some(record(volume, "move", &format!("is moving to node {target}")).because(cause))
}

fn other_changes(old: &Volume, new: &Volume) -> Vec<Record> {
    let mut records = Vec::new();
    if let Some(failure) = &new.move_failure
        && old.move_failure != new.move_failure
    {
        records.push(record(new, "fail", "was not moved").warning(&failure.reason));
    }
    if new.backups.last.is_some() && old.backups.last != new.backups.last {
        records.push(record(new, "backup", "was backed up"));
    }
    if old.backups.error.is_empty() && !new.backups.error.is_empty() {
        records.push(record(new, "fail", "was not backed up").warning(&new.backups.error));
    }
    if old.options != new.options {
        records.push(record(new, "change", "has other options"));
    }
    records
}
