//! Where records and disks disagree, the records change. Of two disks with one ID, the higher epoch has the newer data.

use std::collections::BTreeMap;
use std::sync::Arc;

use container_spec::task::{SLOT_LABEL, STACK_LABEL};
use data_gate::volumes::MissingVolume;

use super::{
    LiveData, change_node, create, find, forget, locations_of, moves, number_new_copies, outdate_copies,
    refuse, retire,
};
use crate::generation::RECOVERY;
use crate::ids::NodeId;
use crate::object::protection::DiskVolume;
use crate::object::volume::{Pending, Scope, Transition, VolumeCopy};
use crate::object::{DataLocation, Volume};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster::{self, failover, is_gone};
use crate::volume::{protection, users};

/// Why a move is aborted when a volume's data turns out to be other than the move assumed.
pub(super) const DATA_CHANGED_PLACE: &str = "its data has changed its place meanwhile";

/// Gives a volume whose node is gone to the node that has joined with the same disk.
pub(super) fn follow(state: &mut State, name: &str) -> Result<(), Refusal> {
    let volume = find(state, name)?;
    match volume.other_disks.duplicate {
        Some(node) if is_gone(state, &volume) => found_on(state, volume, node),
        _ => refuse(format!("volume {name} is on node {}", volume.node_name)),
    }
}

/// The volume's own node has reported that it does not have it.
pub(super) fn missing(state: &mut State, name: &str, at: Timestamp) -> Result<(), Refusal> {
    let volume = moves::without_move(state, name, DATA_CHANGED_PLACE, at)?;
    let locations = locations_of(state, &volume);
    let is_mounted = locations.iter().any(|location| !users::of_record(state, location).is_empty());

    let observed = MissingVolume {
        can_be_removed_on_node: !volume.is_cluster_wide(),
        is_mounted,
        // Restored controllers do not know what was confirmed after their backup.
        may_have_existed: volume.revision.applied != 0 || state.protection.recovery.is_some(),
    };
    let Some(permit) = data_gate::volumes::forget_missing(observed) else { return lose(state, volume) };

    if !is_mounted {
        return retire(state, volume, LiveData::SetAside, permit.into());
    }

    // A task was stopped before it could create the volume, so the next one does.
    forget(state, name);
    for location in locations {
        if location.slot.is_some() {
            state.remove_location(&location.stack, name);
        } else {
            state.put_location(Arc::new(DataLocation { is_new: true, ..DataLocation::clone(&location) }));
        }
    }
    Ok(())
}

fn found_on(state: &mut State, volume: Volume, node: NodeId) -> Result<(), Refusal> {
    change_node(state, volume, Transition::FindOn(node), VolumeCopy::default())
}

fn lose(state: &mut State, volume: Volume) -> Result<(), Refusal> {
    change_node(state, volume, Transition::Lose, VolumeCopy::default())
}

/// Compares all that one node has with the records. `is_first` is set for the node's first report to restored controllers.
pub(crate) fn learn(state: &mut State, node: NodeId, disks: &[DiskVolume], is_first: bool, at: Timestamp) {
    // Data that the node is about to give another name.
    let mut renamed: Vec<String> = Vec::new();
    for volume in state.volumes().filter(|volume| volume.node() == Some(node)) {
        if let Some(Pending::Replace { from, .. }) = volume.pending() {
            renamed.push(from.clone());
        }
    }

    for disk in disks.iter().filter(|disk| !renamed.contains(&disk.name)) {
        // What is refused stays on its disk as it is.
        let _ = match state.volume(&disk.name).cloned() {
            Some(known) if disk.is_live => learn_live(state, node, disk, &known, is_first, at),
            Some(known) => learn_copy(state, node, disk, &known, at),
            None => learn_unknown(state, node, disk, at),
        };
        let _ = end_shared_id(state, node, disk, at);
    }

    if is_first {
        learn_absent(state, node, disks);
    }
}

/// A node has live data under the name of a known volume.
fn learn_live(
    state: &mut State,
    node: NodeId,
    disk: &DiskVolume,
    known: &Volume,
    is_first: bool,
    at: Timestamp,
) -> Result<(), Refusal> {
    if !is_first
        && crate::recovery::hosts::is_of_abandoned_recovery(state, disk)
        && known.id.max(known.epoch) < disk.id.max(disk.epoch)
    {
        return Ok(());
    }
    if outranks_record(state, node, disk, known, is_first) {
        let mut volume = moves::without_move(state, &disk.name, DATA_CHANGED_PLACE, at)?;
        catch_up(&mut volume, disk);
        if !disk.is_plain {
            volume.scope = Scope::Cluster;
        }

        if disk.is_sealed {
            // The data was leaving this node, and may have arrived on another.
            volume.other_disks.duplicate = Some(node);
            return lose(state, volume);
        }
        return found_on(state, volume, node);
    }
    if known.node() == Some(node) {
        return Ok(());
    }

    let mut volume = known.clone();
    if disk.id == known.id && disk.epoch == known.epoch {
        volume.other_disks.duplicate = Some(node);
        volume.copies.remove(&node);
    } else {
        volume.other_disks.outdated.retain(|other, _| state.node(other).is_some());
        volume.other_disks.outdated.insert(node, disk.epoch);
        if disk.id == known.id || crate::recovery::hosts::went_on_without(state, disk) {
            volume.copies.entry(node).or_default();
        }
    }
    state.put_volume(volume);

    if disk.is_sealed {
        return Ok(());
    }
    follow(state, &disk.name)
}

/// Whether live data on a disk is newer than the data that the record describes.
fn outranks_record(state: &State, node: NodeId, disk: &DiskVolume, known: &Volume, is_first: bool) -> bool {
    if disk.id == known.id {
        return disk.epoch > known.epoch;
    }

    // A host from another cluster may bring a volume of the same name, so another ID counts only after a restore.
    if disk.id > known.id {
        return is_first || is_unconfirmed(state, known);
    }
    is_first && known.node() == Some(node) && known.pending().is_none()
}

/// Whether restored controllers have only their record of a volume to go by.
fn is_unconfirmed(state: &State, known: &Volume) -> bool {
    if state.protection.recovery.is_none() {
        return false;
    }
    known.revision.applied == 0
        || failover::is_lost(state, known)
        || protection::awaited(state).any(|node| known.node() == Some(node.id))
}

/// A node has a copy under the name of a known volume.
fn learn_copy(
    state: &mut State,
    node: NodeId,
    disk: &DiskVolume,
    known: &Volume,
    at: Timestamp,
) -> Result<(), Refusal> {
    let is_same_volume = disk.id == known.id;

    // A copy of a later epoch proves that the live data has left the node on record.
    if is_same_volume && disk.epoch > known.epoch {
        let mut volume = moves::without_move(state, &disk.name, DATA_CHANGED_PLACE, at)?;
        catch_up(&mut volume, disk);
        volume.scope = Scope::Cluster;
        volume.other_disks.duplicate = None;
        lose(state, volume)?;
    }

    let mut volume = find(state, &disk.name)?;
    if volume.node() == Some(node) {
        return Ok(());
    }
    let may_be_all_that_is_left =
        is_same_volume && is_gone(state, &volume) && disk.size.is_some() && disk.epoch == volume.epoch;
    let copy = volume.copies.entry(node).or_default();
    if may_be_all_that_is_left {
        copy.is_wanted = true;
        number_new_copies(state, &mut volume);
    }
    state.put_volume(volume);
    Ok(())
}

/// A node has data under a name that no volume has.
fn learn_unknown(state: &mut State, node: NodeId, disk: &DiskVolume, at: Timestamp) -> Result<(), Refusal> {
    if let Some(removed) = state.volumes.get(&disk.name)
        && removed.id == disk.id
        && removed.epoch >= disk.epoch
    {
        let mut removed = Volume::clone(removed);
        removed.copies.entry(node).or_insert(VolumeCopy::unwanted(removed.epoch));
        state.put_volume(removed);
        return Ok(());
    }
    if !disk.is_live {
        return Ok(());
    }

    let mut volume = create::with_new_id(state, &disk.name, node, None, at)?;
    catch_up(&mut volume, disk);
    if disk.is_plain || cluster::name_obstacle(state, &disk.name, &node).is_some() {
        volume.scope = Scope::Node;
    }
    locate_for_stack(state, &volume);
    state.put_volume(volume);
    Ok(())
}

/// Gives a volume a new ID if another one has its ID too, as when controllers were restored to before a rename. Backups go
/// by the ID, so each of the two would otherwise be restored from the other's.
fn end_shared_id(state: &mut State, node: NodeId, disk: &DiskVolume, at: Timestamp) -> Result<(), Refusal> {
    let known = find(state, &disk.name)?;
    let is_this_disk = disk.is_live && known.id == disk.id && known.node() == Some(node);
    if !state.records(RECOVERY) || !is_this_disk || known.pending().is_some() || known.moving().is_some() {
        return Ok(());
    }
    if !state.volumes().any(|other| other.id == known.id && other.name != known.name) {
        return Ok(());
    }

    let mut volume = create::with_new_id(state, &disk.name, node, Some(Pending::Adopt), at)?;
    volume.epoch = known.epoch;
    volume.scope = known.scope;
    volume.options = known.options;
    volume.ownership = known.ownership;
    volume.labels = known.labels;
    state.put_volume(volume);
    Ok(())
}

/// Marks the volumes as lost that the records put on a node, and that its disk does not have.
fn learn_absent(state: &mut State, node: NodeId, disks: &[DiskVolume]) {
    let disks: BTreeMap<&str, &DiskVolume> = disks.iter().map(|disk| (disk.name.as_str(), disk)).collect();
    let on_record: Vec<Arc<Volume>> =
        state.volumes().filter(|volume| volume.node() == Some(node)).cloned().collect();

    for known in on_record {
        let live = disks.get(known.name.as_str()).filter(|disk| disk.id == known.id && disk.is_live);
        let is_absent = match known.pending() {
            None => live.is_none_or(|disk| disk.is_sealed),
            Some(Pending::Replace { .. }) => live.is_none(),
            Some(_) => false,
        };
        if !is_absent {
            continue;
        }

        // Data that was leaving counts again once all nodes have said that it arrived nowhere.
        let mut volume = Volume::clone(&known);
        if live.is_some() {
            volume.other_disks.duplicate = Some(node);
        }
        // Only a removed volume cannot be lost.
        let _ = lose(state, volume);
    }
}

/// Brings a record to the ID and epoch of a disk.
fn catch_up(volume: &mut Volume, disk: &DiskVolume) {
    if volume.id != disk.id {
        volume.backups.last = None;
        volume.trash_before_epoch = 0;
        // What seemed to be another volume's data may be an earlier epoch of this one.
        for node in volume.other_disks.outdated.keys() {
            volume.copies.entry(*node).or_default();
        }
    }

    volume.id = disk.id;
    volume.epoch = disk.epoch;
    volume.options.size = volume.options.size.max(disk.size);
    volume.labels.extend(disk.labels.clone());
    outdate_copies(volume);
}

/// Lets the stack that a volume's labels name find it, unless that stack has data of this name elsewhere.
pub(super) fn locate_for_stack(state: &mut State, volume: &Volume) {
    let Some(stack) = volume.labels.get(STACK_LABEL) else { return };
    let mut location = volume.location(stack);

    if let Some(known) = state.location(stack, &volume.name) {
        let is_on_some_node = known.nodes.is_empty() || known.nodes.keys().any(|id| state.node(id).is_some());
        if !known.is_new && is_on_some_node {
            return;
        }
        location.epoch = known.epoch + 1;
    }

    location.slot = volume.labels.get(SLOT_LABEL).and_then(|label| parse_slot(label));
    state.put_location(Arc::new(location));
}

/// The service and the slot in an anonymous volume's label, such as `shop_db.1:/var/lib/mysql`.
fn parse_slot(label: &str) -> Option<(String, u32)> {
    let (task, _target) = label.split_once(':')?;
    let (service, slot) = task.rsplit_once('.')?;
    Some((service.to_owned(), slot.parse().ok()?))
}
