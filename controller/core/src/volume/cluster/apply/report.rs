//! What agents say of cluster volumes. A node speaks only for its own part, and only in the epoch that it names.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{disks, moves};
use crate::command::{VolumeNews, VolumeReport};
use crate::ids::NodeId;
use crate::object::cluster_volume::{ClusterVolume, LastBackup, VolumeCopy};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::protection;

/// A copy that says again how old the same snapshot is has no news, although the message took some time.
const AGE_TOLERANCE: Duration = Duration::from_secs(1);

pub(super) fn apply(state: &mut State, node: NodeId, reports: &[VolumeReport], at: Timestamp) {
    for report in reports {
        let Some(known) = state.cluster_volumes.get(&report.name).cloned() else { continue };
        if known.id != report.id || known.epoch != report.epoch || is_stale_backup(state, &known, report) {
            continue;
        }
        if report.news == VolumeNews::Missing && known.holder == Some(node) {
            disks::missing(state, &known.name, at);
            continue;
        }
        let mut volume = ClusterVolume::clone(&known);
        if volume.holder == Some(node) {
            of_holder(&mut volume, report, at);
        } else {
            of_copy(&mut volume, node, report, at);
        }
        state.put_cluster_volume(volume);
        if known.moving.as_ref().is_some_and(|moving| moving.to == node) {
            // A refusal means that it is about an earlier attempt.
            let _ = of_target(state, report, reports, at);
        }
    }
}

/// Whether the volume got another destination while this backup ran, so that a restore would not find it.
fn is_stale_backup(state: &State, volume: &ClusterVolume, report: &VolumeReport) -> bool {
    let VolumeNews::BackedUp { repository, .. } = &report.news else { return false };
    let current = protection::backup_of(state, volume).map(|backup| backup.repository(&volume.name));
    state.records_disks() && !repository.is_empty() && current.as_ref() != Some(repository)
}

fn of_holder(volume: &mut ClusterVolume, report: &VolumeReport, at: Timestamp) {
    match report.news {
        VolumeNews::Held { revision } => {
            volume.error.clone_from(&report.error);
            if report.error.is_empty() {
                volume.pending = None;
                volume.applied = volume.applied.max(revision);
            }
            if volume.applied == volume.revision && volume.options.failover.is_none() {
                volume.longest_lease = Duration::ZERO;
            }
        }
        VolumeNews::Described { ref labels, is_elsewhere } => {
            volume.labels.extend(labels.clone());
            volume.is_elsewhere = is_elsewhere;
        }
        VolumeNews::Checked { is_empty } => volume.is_empty = is_empty && !volume.empty_check.is_zero(),
        VolumeNews::BackedUp { ref id, .. } => {
            volume.backup_error.clone_from(&report.error);
            if report.error.is_empty() {
                volume.last_backup = volume.holder.map(|node| LastBackup { id: id.clone(), node, at });
            }
        }
        _ => {}
    }
}

fn of_copy(volume: &mut ClusterVolume, node: NodeId, report: &VolumeReport, at: Timestamp) {
    if report.error.is_empty() {
        // It has been set aside.
        volume.other_data.remove(&node);
    }
    let is_target = volume.moving.as_ref().is_some_and(|moving| moving.to == node);
    let Some(copy) = volume.copies.get_mut(&node) else { return };
    match &report.news {
        VolumeNews::Copied { .. } | VolumeNews::Cleaned if !report.error.is_empty() => {
            copy.error.clone_from(&report.error);
        }
        VolumeNews::Copied { snapshot, age } if copy.is_wanted => copied(copy, snapshot, at.minus(*age)),
        VolumeNews::Cleaned if !copy.is_wanted && !is_target => _ = volume.copies.remove(&node),
        _ => {}
    }
}

fn copied(copy: &mut VolumeCopy, snapshot: &str, as_of: Timestamp) {
    if snapshot.is_empty() {
        copy.snapshot.clear();
        return;
    }
    // The node deletes what is older than the snapshot that is known here, so that must never go back.
    if snapshot > copy.snapshot.as_str()
        || snapshot == copy.snapshot && as_of.since(copy.as_of) > AGE_TOLERANCE
    {
        snapshot.clone_into(&mut copy.snapshot);
        copy.as_of = as_of;
    }
    copy.error.clear();
}

fn of_target(
    state: &mut State,
    report: &VolumeReport,
    all: &[VolumeReport],
    at: Timestamp,
) -> Result<(), Refusal> {
    let name = &report.name;
    match report.news {
        VolumeNews::Precopied { attempt } => moves::precopied(state, name, attempt, at),
        VolumeNews::Interrupted { attempt } => moves::interrupt(state, name, attempt, at),
        VolumeNews::MoveFailed { attempt } => moves::abort(state, name, attempt, &report.error, at),
        VolumeNews::Synced { attempt, .. } => {
            let synced = all.iter().filter_map(|other| match &other.news {
                VolumeNews::Synced { attempt: of, snapshot } if *of == attempt => {
                    Some((other.name.as_str(), snapshot.as_str()))
                }
                _ => None,
            });
            let moving = moves::current(state, name, attempt)?;
            moves::commit(state, &moving, &synced.collect::<BTreeMap<_, _>>(), at)
        }
        _ => Ok(()),
    }
}
