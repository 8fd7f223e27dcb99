//! Puts other data under a volume's name: a restored backup, an import, an entry of the trash, or another volume.

use container_spec::mount::backup::GRACE_PERIOD;
use container_spec::task::SLOT_LABEL;

use super::{change_holder, disks, find, new_volume, refuse, removal};
use crate::command::Replacement;
use crate::object::cluster_volume::{ClusterVolume, Pending, VolumeCopy};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster::{self, failover, is_gone};

pub(super) fn replace(state: &mut State, wanted: &Replacement, at: Timestamp) -> Result<(), Refusal> {
    let name = &wanted.volume.name;
    let known = state.known_volume(name);
    let is_busy = known.is_some_and(|known| {
        matches!(known.pending, Some(Pending::Replace { .. })) && !failover::is_lost(state, known)
    });
    if known.map_or(0, |known| known.epoch) != wanted.replaces || is_busy || *name == wanted.from {
        return refuse(format!("volume {name} was moved or replaced meanwhile; try again"));
    }
    let renamed = take_source(state, wanted, at)?;
    let mut volume = match wanted.replaces {
        0 => revived(state, wanted, renamed, at)?,
        _ => disks::without_move(state, name, at)?,
    };
    if is_gone(state, &volume) && wanted.volume.id > volume.id {
        // Restored controllers knew only an earlier volume of that name.
        volume.id = wanted.volume.id;
        volume.epoch = volume.epoch.max(wanted.volume.epoch);
    }
    // A node that is down may still be writing, so its data is set aside for good.
    let is_up = volume.holder.and_then(|holder| state.node(&holder)).is_some_and(|node| node.is_ready());
    let handed_over = if is_up { volume.epoch } else { 0 };
    volume.pending = Some(Pending::Replace { from: wanted.from.clone(), handed_over });
    volume.trash_before_epoch = volume.epoch + 1;
    volume.options.size = volume.options.size.max(wanted.volume.size);
    volume.is_empty = false;
    volume.last_failover = None;
    // The backups after the one that is restored must not be pushed out by those that follow.
    volume.keep_all_until = Some(at.plus(GRACE_PERIOD));
    volume.copies.values_mut().for_each(|copy| copy.snapshot.clear());
    change_holder(state, volume, wanted.node, VolumeCopy { handed_over, ..VolumeCopy::default() }, at)
}

/// Ends the volume that is renamed, if it has an ID. Its holder keeps the data.
fn take_source(
    state: &mut State,
    wanted: &Replacement,
    at: Timestamp,
) -> Result<Option<ClusterVolume>, Refusal> {
    let Some(source) = find(state, &wanted.from).ok().filter(|source| source.holder == Some(wanted.node))
    else {
        return Ok(None);
    };
    if source.pending.is_some() || is_gone(state, &source) {
        return refuse(format!("volume {} is being created, moved or restored; try again", source.name));
    }
    removal::remove(state, &source.name, at)?;
    if let Some(removed) = state.cluster_volumes.get(&source.name) {
        let mut removed = ClusterVolume::clone(removed);
        removed.copies.remove(&wanted.node);
        state.put_cluster_volume(removed);
    }
    Ok(Some(source))
}

/// The record for a name that has none. Data that had an ID keeps it.
fn revived(
    state: &mut State,
    wanted: &Replacement,
    renamed: Option<ClusterVolume>,
    at: Timestamp,
) -> Result<ClusterVolume, Refusal> {
    let disk = &wanted.volume;
    let is_plain = renamed.as_ref().map_or(disk.is_plain, |source| source.is_plain);
    if let Some(obstacle) = cluster::name_obstacle(state, &disk.name, &wanted.node) {
        return refuse(obstacle);
    }
    let last_epoch = state.cluster_volumes.get(&disk.name).map_or(0, |removed| removed.epoch);
    let mut volume = ClusterVolume {
        is_plain,
        labels: disk.labels.clone(),
        ..new_volume(state, &disk.name, wanted.node, at)?
    };
    if let Some(ClusterVolume { id, epoch, mut labels, options, ownership, .. }) = renamed {
        labels.remove(SLOT_LABEL);
        volume = ClusterVolume { id, epoch, labels, options, ownership, ..volume };
    } else if disk.id != 0 {
        let removed = state.protection_mut().removed.remove(&disk.name).filter(|_| !is_plain);
        let options = removed.map(|removed| removed.options).unwrap_or_default();
        volume = ClusterVolume { id: disk.id, epoch: disk.epoch, options, ..volume };
    }
    volume.epoch = volume.epoch.max(last_epoch);
    volume.longest_lease =
        volume.options.failover.as_ref().map(|failover| failover.lease).unwrap_or_default();
    disks::record_for_stack(state, &volume);
    Ok(volume)
}
