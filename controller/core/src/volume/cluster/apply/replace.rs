//! Puts other data under a volume's name: a restored backup, an import, an entry of the trash, another volume, or whatever a
//! node has under that name. The data that had the name goes to the trash.

use container_spec::mount::backup::GRACE_PERIOD;
use container_spec::task::SLOT_LABEL;

use super::{begin_epoch, create, disks, find, moves, outdate_copies, refuse, removal};
use crate::command::Replacement;
use crate::generation::{COUNTED_PAUSES, RECOVERY};
use crate::ids::NodeId;
use crate::object::Volume;
use crate::object::volume::{Permitted, Scope, Transition, VolumeCopy};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster::{self, failover, is_gone};
use crate::volume::protection::places;

pub(super) fn replace(state: &mut State, wanted: &Replacement, at: Timestamp) -> Result<(), Refusal> {
    let name = &wanted.volume.name;
    let known = state.volume(name);
    let is_busy = known.is_some_and(|known| known.is_being_replaced() && !failover::is_lost(state, known));
    if known.map_or(0, |known| known.epoch) != wanted.replaces || is_busy || *name == wanted.from {
        return refuse(format!("volume {name} was moved or replaced meanwhile; try again"));
    }

    let renamed = end_renamed_volume(state, wanted, at)?;
    let source_id = renamed.as_ref().map(|source| source.id).or_else(|| id_of_undeleted(state, wanted));
    let mut volume = if wanted.replaces == 0 {
        record_for_free_name(state, wanted, renamed, at)?
    } else {
        moves::without_move(state, name, disks::DATA_CHANGED_PLACE, at)?
    };

    if is_gone(state, &volume) && wanted.volume.id > volume.id {
        // Restored controllers knew only an earlier volume of that name.
        volume.id = wanted.volume.id;
        volume.epoch = volume.epoch.max(wanted.volume.epoch);
    }
    if let Some(source_id) = source_id
        && places::rename(state, source_id, volume.id, name, at)
    {
        // That backup is of the data that is replaced.
        volume.backups.last = None;
    }

    volume.trash_before_epoch = volume.epoch + 1;
    volume.options.size = volume.options.size.max(wanted.volume.size);
    volume.last_failover = None;
    if let Some(check) = &mut volume.empty_check {
        check.was_empty = false;
    }
    outdate_copies(&mut volume);

    // The backups after the one that is restored must not be pushed out by those that follow.
    volume.backups.keep_all_until = Some(at.plus(GRACE_PERIOD));
    volume.backups.is_outdated = state.records(RECOVERY);

    // A node that is down may still be writing, so its data is set aside for good instead of going to the trash.
    let is_up = volume.node().and_then(|node| state.node(&node)).is_some_and(|node| node.is_ready());
    let handed_over = if is_up { volume.epoch } else { 0 };

    let Replacement { node, permitted, .. } = *wanted;
    let transition = Transition::Replace { node, from: wanted.from.clone(), handed_over, permitted };
    begin_epoch(state, volume, transition, VolumeCopy::unwanted(handed_over), at)
}

/// The ID of a removed volume that leaves the trash and replaces its successor. Its backups come along.
fn id_of_undeleted(state: &State, wanted: &Replacement) -> Option<u64> {
    let entry = &wanted.volume;
    let is_of_existing_volume = state.volumes().any(|volume| volume.id == entry.id);
    if wanted.replaces == 0 || entry.id == 0 || is_of_existing_volume {
        return None;
    }
    Some(entry.id)
}

/// If the new data is a volume that is being renamed, ends the record of its old name and returns it. Its node keeps the data.
fn end_renamed_volume(
    state: &mut State,
    wanted: &Replacement,
    at: Timestamp,
) -> Result<Option<Volume>, Refusal> {
    let Ok(source) = find(state, &wanted.from) else { return Ok(None) };
    if source.node() != Some(wanted.node) {
        return Ok(None);
    }
    if source.pending().is_some() || is_gone(state, &source) {
        return refuse(format!("volume {} is being created, moved or restored; try again", source.name));
    }

    removal::move_to_trash(state, &source.name, wanted.permitted, at)?;
    if let Some(removed) = state.volumes.get(&source.name) {
        let mut removed = Volume::clone(removed);
        removed.copies.remove(&wanted.node);
        state.put_volume(removed);
    }
    Ok(Some(source))
}

/// The record for a name that has none. Data that had an ID keeps it.
fn record_for_free_name(
    state: &mut State,
    wanted: &Replacement,
    renamed: Option<Volume>,
    at: Timestamp,
) -> Result<Volume, Refusal> {
    let disk = &wanted.volume;
    if let Some(obstacle) = cluster::name_obstacle(state, &disk.name, &wanted.node) {
        return refuse(obstacle);
    }
    let last_epoch = state.volumes.get(&disk.name).map_or(0, |removed| removed.epoch);
    let mut volume = create::with_new_id(state, &disk.name, wanted.node, None, at)?;

    if let Some(source) = renamed {
        volume.id = source.id;
        volume.epoch = source.epoch;
        volume.scope = source.scope;
        volume.options = source.options;
        volume.ownership = source.ownership;
        if state.records(COUNTED_PAUSES) && volume.ownership.renamed_from.is_empty() {
            volume.ownership.renamed_from = source.name;
        }
        volume.labels = source.labels;
        volume.labels.remove(SLOT_LABEL);
    } else {
        volume.scope = if disk.is_plain { Scope::Node } else { Scope::Cluster };
        volume.labels.clone_from(&disk.labels);

        // An entry of the trash comes back as the volume that it was.
        if disk.id != 0 {
            volume.id = disk.id;
            volume.epoch = disk.epoch;
            let removed = state.protection_mut().removed.remove(&disk.name);
            if let Some(removed) = removed
                && volume.is_cluster_wide()
            {
                volume.options = removed.options;
            }
        }
    }

    volume.epoch = volume.epoch.max(last_epoch);
    if let Some(failover) = &volume.options.failover {
        volume.revision.longest_lease = failover.lease;
    }
    disks::locate_for_stack(state, &volume);
    Ok(volume)
}

/// Takes what a node has under a volume's name as its data, because its own node is gone or cannot serve it.
pub(super) fn adopt(
    state: &mut State,
    name: &str,
    node: NodeId,
    permitted: Permitted,
    at: Timestamp,
) -> Result<(), Refusal> {
    let mut volume = find(state, name)?;
    let has_its_data = volume.error.is_empty() && !is_gone(state, &volume);
    if has_its_data || volume.moving().is_some() {
        return refuse(format!(
            "volume {name} is already a volume of the cluster, on node {}",
            volume.node_name
        ));
    }

    outdate_copies(&mut volume);
    if is_gone(state, &volume) {
        volume.trash_before_epoch = volume.epoch + 1;
    }
    begin_epoch(state, volume, Transition::Adopt { node, permitted }, VolumeCopy::default(), at)
}
