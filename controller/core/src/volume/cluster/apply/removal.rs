//! The end of a volume. Its record stays until its nodes have moved their data to the trash, or deleted it.

use std::collections::BTreeSet;

use container_spec::mount::backup::GRACE_PERIOD;
use container_spec::mount::cluster::Options;

use super::{find, locations_of, moves, refusal};
use crate::generation::COUNTED_PAUSES;
use crate::ids::TaskId;
use crate::object::protection::RemovedVolume;
use crate::object::volume::{Permitted, VolumeCopy};
use crate::object::{TaskState, Volume};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::apply::drop_record;
use crate::volume::{cluster, protection};

/// What the node of a removed volume does with the live data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LiveData {
    /// The data goes to the node's trash.
    Trash,
    /// The data stays under another name, until a user removes it.
    SetAside,
}

/// Removes a volume that nothing uses. Its nodes move their data to the trash.
pub(super) fn move_to_trash(
    state: &mut State,
    name: &str,
    permitted: Permitted,
    at: Timestamp,
) -> Result<(), Refusal> {
    check_unused(state, &find(state, name)?)?;
    let volume = moves::without_move(state, name, "a volume was removed", at)?;

    // A volume that leaves the trash gets its options back.
    if volume.options != Options::default() && state.records_disks() {
        let removed = &mut state.protection_mut().removed;
        removed.retain(|_, earlier| at.since(earlier.at) < 2 * GRACE_PERIOD);
        removed.insert(name.to_owned(), RemovedVolume { at, options: volume.options.clone() });
    }

    retire(state, volume, LiveData::Trash, permitted)
}

/// Removes a volume that nothing uses. Its nodes delete their data at once.
pub(super) fn purge(
    state: &mut State,
    name: &str,
    permitted: Permitted,
    at: Timestamp,
) -> Result<(), Refusal> {
    move_to_trash(state, name, permitted, at)?;

    if let Some(removed) = state.volumes.get(name) {
        let mut removed = Volume::clone(removed);
        removed.trash_before_epoch = 0;
        state.put_volume(removed);
    }
    Ok(())
}

fn check_unused(state: &State, volume: &Volume) -> Result<(), Refusal> {
    let tasks = cluster::tasks_with(state, &volume.name).filter(|task| task.holds_resources());
    let mut users: BTreeSet<String> = tasks.map(|task| task.spec.service_name.clone()).collect();

    // A service uses its volume also while it has no task, unless the volume has no data that it could miss.
    if !cluster::is_gone(state, volume) && !volume.is_new() {
        users.extend(cluster::services_with(state, &volume.name));
    }

    if users.is_empty() {
        return Ok(());
    }
    let by = users.into_iter().map(|service| format!("service {service}")).collect();
    Err(Refusal::InUse { object: format!("volume {}", volume.name), by })
}

/// Ends a volume, whoever uses it. Its name is free for a new one, and all nodes that have data of it get rid of that.
pub(crate) fn retire(
    state: &mut State,
    volume: Volume,
    live_data: LiveData,
    permitted: Permitted,
) -> Result<(), Refusal> {
    let name = volume.name.clone();
    let locations = locations_of(state, &volume);
    let volume_was_lost = volume.is_cluster_wide() && cluster::is_gone(state, &volume);
    let nodes_with_live_data = [volume.node(), volume.other_disks.duplicate];
    let mut removed = volume.into_removed(permitted).map_err(|error| refusal(&name, error))?;

    removed.trash_before_epoch = removed.epoch + 1;
    for copy in removed.copies.values_mut() {
        *copy = VolumeCopy::unwanted(copy.handed_over);
    }
    let handed_over = match live_data {
        LiveData::Trash => removed.epoch,
        LiveData::SetAside => 0,
    };
    for node in nodes_with_live_data.into_iter().flatten() {
        if state.node(&node).is_some() {
            removed.copies.insert(node, VolumeCopy::unwanted(handed_over));
        }
    }

    for location in locations {
        drop_record(state, &location);
    }
    if state.records(COUNTED_PAUSES) && volume_was_lost {
        forget_ended_tasks(state, &name);
    }
    protection::needs_no_restore(state, &name);
    state.put_volume(removed);
    Ok(())
}

/// A lost volume's location names no node. The tasks that had it would be taken as proof that its successor has had data,
/// and that would be lost from the start. A completed task stays, so that its job does not run again.
fn forget_ended_tasks(state: &mut State, name: &str) {
    let ended = cluster::tasks_with(state, name).filter(|task| task.state.is_finished());
    let ids: Vec<TaskId> =
        ended.filter(|task| task.state != TaskState::Complete).map(|task| task.id).collect();
    for id in &ids {
        state.remove_task(id);
    }
}

/// Drops a volume's record, and leaves all disks as they are.
pub(crate) fn forget(state: &mut State, name: &str) {
    protection::needs_no_restore(state, name);

    let mut nothing = Volume::default();
    name.clone_into(&mut nothing.name);
    state.put_volume(nothing);
}
