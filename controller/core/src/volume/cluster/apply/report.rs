//! What agents report about volumes. A node speaks only for its own part, and only in the epoch that it names.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{change_state, disks, moves};
use crate::command::{VolumeNews, VolumeReport};
use crate::generation::RECOVERY;
use crate::ids::NodeId;
use crate::object::Volume;
use crate::object::volume::{LastBackup, Store, Transition, VolumeCopy};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::protection;

/// A copy that says again how old the same snapshot is has no news, although the message took some time.
const AGE_TOLERANCE: Duration = Duration::from_secs(1);

pub(super) fn apply(state: &mut State, node: NodeId, reports: &[VolumeReport], at: Timestamp) {
    for report in reports {
        // A refusal means that the report is about an earlier attempt. The others still count.
        let _ = apply_one(state, node, report, reports, at);
    }
}

fn apply_one(
    state: &mut State,
    node: NodeId,
    report: &VolumeReport,
    all: &[VolumeReport],
    at: Timestamp,
) -> Result<(), Refusal> {
    let Some(known) = state.volumes.get(&report.name).cloned() else { return Ok(()) };
    if known.id != report.id || known.epoch != report.epoch || is_stale_backup(state, &known, report) {
        return Ok(());
    }

    let mut volume = Volume::clone(&known);
    if known.node() != Some(node) {
        from_other_node(&mut volume, node, report, at);
    } else if report.news == VolumeNews::Missing {
        return disks::missing(state, &known.name, at);
    } else {
        from_own_node(state, &mut volume, node, report, at)?;
    }
    if volume.backups.last != known.backups.last {
        protection::checks::backed_up(state, &known);
    }
    state.put_volume(volume);

    if known.moving().is_some_and(|transfer| transfer.to == node) {
        from_move_target(state, report, all, at)?;
    }
    Ok(())
}

/// Whether the volume got another destination while this backup ran, so that a restore would not find it.
fn is_stale_backup(state: &State, volume: &Volume, report: &VolumeReport) -> bool {
    let VolumeNews::BackedUp { repository, .. } = &report.news else { return false };
    let current = protection::backup_of(state, volume).map(|backup| backup.repository(&volume.name));
    state.records_disks() && !repository.is_empty() && current.as_ref() != Some(repository)
}

fn from_own_node(
    state: &State,
    volume: &mut Volume,
    node: NodeId,
    report: &VolumeReport,
    at: Timestamp,
) -> Result<(), Refusal> {
    match &report.news {
        VolumeNews::Held { revision } => {
            volume.error.clone_from(&report.error);
            if report.error.is_empty() {
                change_state(volume, Transition::Confirm)?;
                volume.revision.applied = volume.revision.applied.max(*revision);
            }
            if volume.revision.is_applied() && volume.options.failover.is_none() {
                volume.revision.longest_lease = Duration::ZERO;
            }
        }
        VolumeNews::Described { labels, is_elsewhere } => {
            volume.labels.extend(labels.clone());
            volume.store = if *is_elsewhere { Store::PluginOrDevice } else { Store::OwnDisk };
        }
        VolumeNews::Checked { is_empty } => {
            if let Some(check) = &mut volume.empty_check {
                check.was_empty = *is_empty;
            }
        }
        VolumeNews::BackedUp { id, age, .. } => {
            volume.backups.error.clone_from(&report.error);
            if report.error.is_empty() {
                let age = if state.records(RECOVERY) { *age } else { None };
                volume.backups.last = Some(LastBackup { id: id.clone(), node, at, age });
                volume.backups.is_outdated = false;
            }
        }
        _ => {}
    }
    Ok(())
}

fn from_other_node(volume: &mut Volume, node: NodeId, report: &VolumeReport, at: Timestamp) {
    if report.error.is_empty() {
        // The node has set its outdated data aside by now.
        volume.other_disks.outdated.remove(&node);
    }

    let is_move_target = volume.moving().is_some_and(|transfer| transfer.to == node);
    let Some(copy) = volume.copies.get_mut(&node) else { return };
    match &report.news {
        // The report is about an earlier copy, which the node may have deleted since.
        VolumeNews::Copied { number, .. } if *number != 0 && *number != copy.number => {}
        VolumeNews::Copied { .. } | VolumeNews::Cleaned if !report.error.is_empty() => {
            copy.error.clone_from(&report.error);
        }
        VolumeNews::Copied { snapshot, age, .. } if copy.is_wanted => {
            update_copy(copy, snapshot, at.minus(*age));
        }
        VolumeNews::Cleaned if !copy.is_wanted && !is_move_target => {
            volume.copies.remove(&node);
        }
        _ => {}
    }
}

fn update_copy(copy: &mut VolumeCopy, snapshot: &str, as_of: Timestamp) {
    if snapshot.is_empty() {
        copy.snapshot.clear();
        return;
    }
    copy.error.clear();

    // The node deletes what is older than the snapshot that is known here, so that must never go back.
    let is_newer = snapshot > copy.snapshot.as_str();
    let is_still_current = snapshot == copy.snapshot && as_of.since(copy.as_of) > AGE_TOLERANCE;
    if is_newer || is_still_current {
        snapshot.clone_into(&mut copy.snapshot);
        copy.as_of = as_of;
    }
}

fn from_move_target(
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
            let transfer = moves::current(state, name, attempt)?;
            moves::commit(state, &transfer, &synced_snapshots(all, attempt), at)
        }
        _ => Ok(()),
    }
}

/// The snapshots that the target of a move has synced in one attempt, by volume.
fn synced_snapshots(reports: &[VolumeReport], wanted_attempt: u64) -> BTreeMap<&str, &str> {
    let mut snapshots = BTreeMap::new();
    for report in reports {
        if let VolumeNews::Synced { attempt, snapshot } = &report.news
            && *attempt == wanted_attempt
        {
            snapshots.insert(report.name.as_str(), snapshot.as_str());
        }
    }
    snapshots
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(snapshot: &str) -> VolumeCopy {
        let snapshot = snapshot.to_owned();
        VolumeCopy { is_wanted: true, snapshot, as_of: Timestamp(10_000), ..VolumeCopy::default() }
    }

    #[test]
    fn the_known_snapshot_of_a_copy_never_goes_back() {
        let mut known = copy("5");
        update_copy(&mut known, "4", Timestamp(20_000));
        assert_eq!(known, copy("5"));

        update_copy(&mut known, "6", Timestamp(20_000));
        assert_eq!((known.snapshot.as_str(), known.as_of), ("6", Timestamp(20_000)));
    }

    #[test]
    fn the_same_snapshot_is_news_only_if_it_has_stayed_current_for_a_while() {
        let mut known = copy("5");
        update_copy(&mut known, "5", Timestamp(10_500));
        assert_eq!(known.as_of, Timestamp(10_000));

        update_copy(&mut known, "5", Timestamp(70_000));
        assert_eq!(known.as_of, Timestamp(70_000));
    }
}
