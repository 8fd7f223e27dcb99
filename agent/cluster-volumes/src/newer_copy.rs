//! Keeps a copy that is newer than its volume, as the ordinary volume `NAME.kept-...`.
//!
//! That happens when the volume's disk was put back from a snapshot, and when the volume lost its host and went on with older
//! data while this node was away.

use std::sync::Arc;

use agent_engine::volume::{Mark, Role, Stored};
use proto::v1::VolumeAssignment;
use proto::v1::volume_assignment::{self, Pending};
use proto::v1::volume_report::Kind;
use tracing::warn;

use super::controllers::report;
use super::{ClusterVolumes, Fault, snapshot_name};

/// Snapshots of users do not count: those can be deleted on either node.
fn newest_automatic(snapshots: &[String]) -> Option<&String> {
    let automatic = snapshots.iter().filter(|name| snapshot_name::label(name).is_none());
    automatic.max_by_key(|name| snapshot_name::time(name))
}

/// The snapshot that a copy's volume must not be behind; empty if there is none. After a failover or a restore, which
/// begin a new epoch, a copy may well be newer than its volume.
pub(crate) fn latest_of_copy(copy: &Stored, snapshots: &[String], epoch: u64) -> String {
    let is_of_this_epoch = copy.mark.is_some_and(|mark| mark.epoch == epoch);
    match newest_automatic(snapshots) {
        Some(latest) if is_of_this_epoch && snapshot_name::epoch(latest) >= epoch => latest.clone(),
        _ => String::new(),
    }
}

/// Whether a volume with these snapshots is older than a copy's `latest`. A volume always keeps its newest one.
pub(crate) fn is_behind_copy(snapshots: &[String], latest: &str) -> bool {
    newest_automatic(snapshots).map_or(0, |name| snapshot_name::time(name)) < snapshot_name::time(latest)
}

/// Whether this node has a copy from before its volume went on with other data, and is about to overwrite or trash it.
fn is_outdated_by_refill(mark: Mark, assigned: &VolumeAssignment) -> bool {
    let is_outdated = mark.id != assigned.id || mark.epoch < assigned.epoch.max(assigned.trash_before_epoch);

    mark.role == Role::Copy
        && is_outdated
        && assigned.pending() != Pending::Promote
        && assigned.refill.is_some_and(|refill| refill.volume_id == mark.id)
}

/// Whether such a copy, with this `latest` snapshot, has writes that the volume went on without.
fn has_lost_writes(mark: Mark, latest: &str, assigned: &VolumeAssignment) -> bool {
    let Some(refill) = assigned.refill else { return false };
    let time = snapshot_name::time(latest);

    // Restored controllers may have known only an earlier epoch.
    let is_of_lost_disk = mark.epoch <= refill.epoch || time < refill.at_ms;
    // The controllers still count on a snapshot that the volume has too.
    is_of_lost_disk && time > refill.data_of_ms && assigned.snapshot != latest
}

impl ClusterVolumes {
    /// Keeps the copy of a volume that has lost its host, if it is newer than what the volume went on with.
    pub(super) async fn keep_copy_of_lost_volume(&self, assigned: &VolumeAssignment) -> Result<(), Fault> {
        let Some(copy) = self.store().stored(&assigned.name) else { return Ok(()) };
        let Some(mark) = copy.mark.filter(|mark| is_outdated_by_refill(*mark, assigned)) else {
            return Ok(());
        };
        if !copy.is_image || !copy.dir.exists() {
            return Ok(());
        }

        self.store().mount_image(&assigned.name).await?;
        let snapshots = copy.snapshots().list().await?;
        if newest_automatic(&snapshots).is_some_and(|latest| has_lost_writes(mark, latest, assigned)) {
            self.keep_newer_copy(assigned).await?;
        }
        Ok(())
    }

    /// Gives the copy its other name. The next round begins a new copy.
    pub(super) async fn keep_newer_copy(&self, assigned: &VolumeAssignment) -> Result<(), Fault> {
        let name = &assigned.name;
        let data = self.remember(name, |memory| Arc::clone(&memory.data));
        let _alone = data.write().await;

        let Some(copy) = self.store().stored(name) else { return Ok(()) };
        let snapshots = copy.snapshots().list().await?;
        let (Some(latest), Some(mark)) = (newest_automatic(&snapshots), copy.mark) else { return Ok(()) };

        if assigned.role() == volume_assignment::Role::Copy {
            // Without a snapshot, the report says that no failover can take this copy any more.
            self.report(vec![report(assigned, Kind::Copied)]).await;
        }
        self.store().promote_snapshot(&copy, latest, self.unfinished(name)?).await?;
        let kept = self.store().set_aside(name, mark, Some(snapshot_name::time(latest))).await?;

        warn!(volume = name, kept, "a copy was newer than its volume, and is kept under another name");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::AssignedRefill;

    use super::*;

    #[test]
    fn a_volume_is_behind_only_if_all_its_automatic_snapshots_are_older_than_the_copy() {
        let [old, latest, newer] = [10, 20, 30].map(|time| snapshot_name::new(1, time, ""));
        let of_user = snapshot_name::new(1, 40, "before");

        assert!(is_behind_copy(&[], &latest));
        assert!(is_behind_copy(&[old.clone(), of_user], &latest));
        assert!(!is_behind_copy(&[old, latest.clone()], &latest));
        assert!(!is_behind_copy(&[newer], &latest));
        assert!(!is_behind_copy(&[], ""));
    }

    #[test]
    fn only_a_copy_of_the_lost_disk_that_is_newer_than_the_refill_is_kept() {
        let refill = AssignedRefill { volume_id: 7, epoch: 2, data_of_ms: 100, at_ms: 200 };
        let refilled = VolumeAssignment { id: 7, epoch: 200, refill: Some(refill), ..Default::default() };
        let is_kept = |epoch, time, assigned: &VolumeAssignment| {
            let mark = Mark { id: 7, epoch, role: Role::Copy, needs_lease: false, is_plain: false };
            is_outdated_by_refill(mark, assigned)
                && has_lost_writes(mark, &snapshot_name::new(epoch, time, ""), assigned)
        };

        assert!(is_kept(2, 150, &refilled));
        assert!(is_kept(2, 250, &refilled), "the clock of the lost host was ahead");
        assert!(is_kept(3, 150, &refilled), "the controllers were restored");
        assert!(!is_kept(2, 50, &refilled), "the backup is newer");
        assert!(!is_kept(200, 250, &refilled), "it is a copy of the new data");

        let changed = |change: fn(&mut VolumeAssignment)| {
            let mut assigned = refilled.clone();
            change(&mut assigned);
            assigned
        };
        assert!(is_kept(2, 150, &changed(|it| it.id = 8)), "the volume started empty");
        assert!(!is_kept(200, 250, &changed(|it| it.epoch = 300)), "a user has restored it since");
        assert!(!is_kept(2, 150, &changed(|it| it.set_pending(Pending::Promote))));
        assert!(!is_kept(2, 150, &changed(|it| it.snapshot = snapshot_name::new(2, 150, ""))));
        assert!(!is_kept(2, 150, &changed(|it| it.refill = None)));
    }
}
