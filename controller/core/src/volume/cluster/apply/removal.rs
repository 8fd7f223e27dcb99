//! The end of a volume. Its record stays until its nodes have moved their data to the trash.

use std::collections::BTreeSet;

use container_spec::mount::backup::GRACE_PERIOD;
use container_spec::mount::cluster::Options;

use super::{find, moves, records_of};
use crate::object::cluster_volume::{ClusterVolume, VolumeCopy};
use crate::object::protection::RemovedVolume;
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::apply::drop_record;
use crate::volume::cluster;

pub(super) fn remove(state: &mut State, name: &str, at: Timestamp) -> Result<(), Refusal> {
    let volume = find(state, name)?;
    let tasks = cluster::tasks_with(state, name).filter(|task| task.holds_resources());
    let is_lost = volume.holder.is_none_or(|holder| state.node(&holder).is_none());
    let services = cluster::services_with(state, name).into_iter().filter(|_| !is_lost && !volume.is_new());
    let users: BTreeSet<String> = tasks.map(|task| task.spec.service_name.clone()).chain(services).collect();
    if !users.is_empty() {
        let by = users.into_iter().map(|service| format!("service {service}")).collect();
        return Err(Refusal::InUse { object: format!("volume {name}"), by });
    }
    if let Some(moving) = &volume.moving {
        moves::abort(state, name, moving.attempt, "a volume was removed", at)?;
    }
    if volume.options != Options::default() && state.records_disks() {
        let removed = &mut state.protection_mut().removed;
        removed.retain(|_, earlier| at.since(earlier.at) < 2 * GRACE_PERIOD);
        removed.insert(name.to_owned(), RemovedVolume { at, options: volume.options.clone() });
    }
    let epoch = volume.epoch;
    erase(state, volume, epoch);
    Ok(())
}

/// Leaves only what nodes need to get rid of their data. The holder gives up that of the epoch `handed_over`.
pub(crate) fn erase(state: &mut State, volume: ClusterVolume, handed_over: u64) {
    for record in records_of(state, &volume) {
        drop_record(state, &record);
    }
    let ClusterVolume { name, id, epoch, holder, also_on, mut copies, is_plain, .. } = volume;
    crate::volume::protection::needs_no_restore(state, &name);
    copies
        .values_mut()
        .for_each(|copy| *copy = VolumeCopy { handed_over: copy.handed_over, ..VolumeCopy::default() });
    let holders = holder.into_iter().chain(also_on).filter(|holder| state.node(holder).is_some());
    copies.extend(holders.map(|holder| (holder, VolumeCopy { handed_over, ..VolumeCopy::default() })));
    state.put_cluster_volume(ClusterVolume {
        name,
        id,
        epoch,
        copies,
        is_plain,
        trash_before_epoch: epoch + 1,
        ..ClusterVolume::default()
    });
}

pub(super) fn purge(state: &mut State, name: &str, at: Timestamp) -> Result<(), Refusal> {
    remove(state, name, at)?;
    if let Some(removed) = state.cluster_volumes.get(name) {
        state.put_cluster_volume(ClusterVolume { trash_before_epoch: 0, ..ClusterVolume::clone(removed) });
    }
    Ok(())
}

/// Drops the record, and leaves all disks as they are.
pub(crate) fn forget(state: &mut State, name: &str) {
    crate::volume::protection::needs_no_restore(state, name);
    state.put_cluster_volume(ClusterVolume { name: name.to_owned(), ..ClusterVolume::default() });
}
