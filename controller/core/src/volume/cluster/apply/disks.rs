//! Where records and disks disagree, the records change. Of two disks with one ID, the higher epoch has the newer data.

use std::collections::BTreeMap;
use std::sync::Arc;

use container_spec::task::{SLOT_LABEL, STACK_LABEL};

use super::{erase, find, forget, moves, new_volume, records_of, refuse, set_holder};
use crate::ids::NodeId;
use crate::object::Volume;
use crate::object::cluster_volume::{ClusterVolume, Pending, VolumeCopy};
use crate::object::protection::DiskVolume;
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster::{self, failover, is_gone};
use crate::volume::users;

pub(super) fn identify(state: &mut State, name: &str, node: NodeId, at: Timestamp) -> Result<(), Refusal> {
    let is_recorded = state.volumes().any(|record| record.name == name && record.nodes.keys().eq([&node]));
    if !is_recorded || state.known_volume(name).is_some() {
        return refuse(format!("volume {name} has an ID already, or was removed"));
    }
    let volume =
        ClusterVolume { is_plain: true, pending: Some(Pending::Adopt), ..new_volume(state, name, node, at)? };
    state.put_cluster_volume(volume);
    Ok(())
}

pub(super) fn follow(state: &mut State, name: &str) -> Result<(), Refusal> {
    let volume = find(state, name)?;
    match volume.also_on.filter(|_| is_gone(state, &volume)) {
        Some(node) => {
            set_holder(state, ClusterVolume { pending: None, ..volume }, node, VolumeCopy::default())
        }
        None => refuse(format!("volume {name} is on node {}", volume.holder_name)),
    }
}

/// The holder does not have it.
pub(super) fn missing(state: &mut State, name: &str, at: Timestamp) {
    let Ok(volume) = without_move(state, name, at) else { return };
    let records = records_of(state, &volume);
    let had_its_id = volume.applied != 0 || state.protection.recovery.is_some();
    if volume.is_plain && records.iter().all(|record| users::of_record(state, record).is_empty()) {
        // It was removed on its node.
        erase(state, volume, 0);
    } else if volume.is_plain && !had_its_id {
        // The record is of a task that was stopped before it could create the volume.
        forget(state, name);
        for record in records {
            match record.slot {
                Some(_) => state.remove_volume(&record.stack, name),
                None => state.put_volume(Arc::new(Volume { is_new: true, ..Volume::clone(&record) })),
            }
        }
    } else {
        lose(state, volume);
    }
}

/// No node is known to have its live data.
fn lose(state: &mut State, volume: ClusterVolume) {
    // Only a node that does not exist is refused, and this is none.
    let _ =
        set_holder(state, ClusterVolume { pending: None, ..volume }, NodeId::NOWHERE, VolumeCopy::default());
}

pub(super) fn without_move(state: &mut State, name: &str, at: Timestamp) -> Result<ClusterVolume, Refusal> {
    if let Some(moving) = find(state, name)?.moving {
        moves::abort(state, name, moving.attempt, "its data has changed its place meanwhile", at)?;
    }
    find(state, name)
}

/// Takes in all that one node has. `is_first`: it has not said so since the controllers were restored.
pub(crate) fn learn(state: &mut State, node: NodeId, disks: &[DiskVolume], is_first: bool, at: Timestamp) {
    let renamed: Vec<String> = state
        .known_volumes()
        .filter(|volume| volume.holder == Some(node))
        .filter_map(|volume| match &volume.pending {
            Some(Pending::Replace { from, .. }) => Some(from.clone()),
            _ => None,
        })
        .collect();
    for disk in disks.iter().filter(|disk| !renamed.contains(&disk.name)) {
        // What is refused stays on its disk as it is.
        let _ = match state.known_volume(&disk.name).cloned() {
            Some(known) if disk.is_live => learn_live(state, node, disk, &known, is_first, at),
            Some(known) => learn_copy(state, node, disk, &known, at),
            None => learn_unknown(state, node, disk, at),
        };
    }
    if is_first {
        learn_absent(state, node, disks);
    }
}

fn learn_live(
    state: &mut State,
    node: NodeId,
    disk: &DiskVolume,
    known: &ClusterVolume,
    is_first: bool,
    at: Timestamp,
) -> Result<(), Refusal> {
    let is_holder = known.holder == Some(node);
    // A host from another cluster may bring a volume of the same name, so another ID counts only after a restore.
    let is_newer = match disk.id == known.id {
        true => disk.epoch > known.epoch,
        false if disk.id > known.id => is_first || is_unconfirmed(state, known),
        false => is_first && is_holder && known.pending.is_none(),
    };
    if is_newer {
        let mut volume = advanced(without_move(state, &disk.name, at)?, disk);
        volume.is_plain &= disk.is_plain;
        if disk.is_sealed {
            // It was leaving, and may have arrived.
            lose(state, ClusterVolume { also_on: Some(node), ..volume });
            return Ok(());
        }
        return set_holder(state, volume, node, VolumeCopy::default());
    }
    if is_holder {
        return Ok(());
    }
    let mut volume = known.clone();
    if disk.id == known.id && disk.epoch == known.epoch {
        volume.also_on = Some(node);
        volume.copies.remove(&node);
    } else {
        volume.other_data.retain(|other, _| state.node(other).is_some());
        volume.other_data.insert(node, disk.epoch);
        if disk.id == known.id {
            volume.copies.entry(node).or_default();
        }
    }
    state.put_cluster_volume(volume);
    if disk.is_sealed { Ok(()) } else { follow(state, &disk.name) }
}

/// Whether restored controllers have only their records to go by.
fn is_unconfirmed(state: &State, known: &ClusterVolume) -> bool {
    state.protection.recovery.is_some() && (known.applied == 0 || failover::is_lost(state, known))
        || crate::volume::protection::awaited(state).any(|node| known.holder == Some(node.id))
}

fn learn_copy(
    state: &mut State,
    node: NodeId,
    disk: &DiskVolume,
    known: &ClusterVolume,
    at: Timestamp,
) -> Result<(), Refusal> {
    let is_same = disk.id == known.id;
    if is_same && disk.epoch > known.epoch {
        let volume = advanced(without_move(state, &disk.name, at)?, disk);
        lose(state, ClusterVolume { is_plain: false, also_on: None, ..volume });
    }
    let mut volume = find(state, &disk.name)?;
    let is_needed = is_same && is_gone(state, &volume) && disk.size.is_some() && disk.epoch == volume.epoch;
    if volume.holder != Some(node) {
        volume.copies.entry(node).or_default().is_wanted |= is_needed;
    }
    state.put_cluster_volume(volume);
    Ok(())
}

fn learn_unknown(state: &mut State, node: NodeId, disk: &DiskVolume, at: Timestamp) -> Result<(), Refusal> {
    let removed = state.cluster_volumes.get(&disk.name);
    if let Some(removed) = removed.filter(|removed| removed.id == disk.id && removed.epoch >= disk.epoch) {
        let mut removed = ClusterVolume::clone(removed);
        removed
            .copies
            .entry(node)
            .or_insert(VolumeCopy { handed_over: removed.epoch, ..VolumeCopy::default() });
        state.put_cluster_volume(removed);
        return Ok(());
    }
    if !disk.is_live {
        return Ok(());
    }
    let is_plain = disk.is_plain || cluster::name_obstacle(state, &disk.name, &node).is_some();
    let volume = ClusterVolume { is_plain, ..advanced(new_volume(state, &disk.name, node, at)?, disk) };
    record_for_stack(state, &volume);
    state.put_cluster_volume(volume);
    Ok(())
}

/// What the records put on a node, and its disk does not have.
fn learn_absent(state: &mut State, node: NodeId, disks: &[DiskVolume]) {
    let disks: BTreeMap<&str, &DiskVolume> = disks.iter().map(|disk| (disk.name.as_str(), disk)).collect();
    for known in state.known_volumes().cloned().collect::<Vec<_>>() {
        let live = disks.get(known.name.as_str()).filter(|disk| disk.id == known.id && disk.is_live);
        let is_absent = match known.pending {
            None => live.is_none_or(|disk| disk.is_sealed),
            Some(Pending::Replace { .. }) => live.is_none(),
            Some(_) => false,
        };
        if known.holder == Some(node) && is_absent {
            // Data that was leaving counts again once all nodes have said that it arrived nowhere.
            let also_on = live.map(|_| node).or(known.also_on);
            lose(state, ClusterVolume { also_on, ..ClusterVolume::clone(&known) });
        }
    }
}

/// The record in the epoch of a disk. Copies say again what they have.
fn advanced(mut volume: ClusterVolume, disk: &DiskVolume) -> ClusterVolume {
    if volume.id != disk.id {
        volume.last_backup = None;
        volume.trash_before_epoch = 0;
        // Those may have an earlier epoch of this one.
        for node in volume.other_data.keys() {
            volume.copies.entry(*node).or_default();
        }
    }
    volume.copies.values_mut().for_each(|copy| copy.snapshot.clear());
    volume.options.size = volume.options.size.max(disk.size);
    volume.labels.extend(disk.labels.clone());
    ClusterVolume { id: disk.id, epoch: disk.epoch, pending: None, ..volume }
}

/// Lets the stack that its labels name find a volume, unless that has data of this name elsewhere.
pub(super) fn record_for_stack(state: &mut State, volume: &ClusterVolume) {
    let Some(stack) = volume.labels.get(STACK_LABEL) else { return };
    let known = state.volume(stack, &volume.name);
    if known.is_some_and(|known| {
        !known.is_new && (known.nodes.is_empty() || known.nodes.keys().any(|id| state.node(id).is_some()))
    }) {
        return;
    }
    let slot = volume.labels.get(SLOT_LABEL).and_then(|label| {
        let (service, slot) = label.split_once(':')?.0.rsplit_once('.')?;
        Some((service.to_owned(), slot.parse().ok()?))
    });
    let epoch = known.map_or(1, |known| known.epoch + 1);
    state.put_volume(Arc::new(Volume { slot, epoch, ..volume.placement(stack) }));
}
