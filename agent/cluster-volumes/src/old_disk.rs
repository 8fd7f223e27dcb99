//! Notices that a volume's disk has gone back in time, as when a server is put back from its provider's snapshot.
//!
//! The volume then still has the right ID and epoch, and only its copies and backups are newer. Its tasks run, since a user
//! may want just that. But no newer copy is overwritten, and `ctl status` says where the newer data is.

use std::sync::Arc;

use agent_base::{now_ms, problems};
use agent_engine::volume::Stored;
use proto::v1::volume_report::Kind;
use proto::v1::{AssignedBackup, VolumeAssignment};
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::controllers::report;
use super::{ClusterVolumes, Fault, snapshot_name};

/// Beside a volume's data, so that it goes back in time with that.
const LAST_BACKUP_FILE: &str = "last-backup";

/// The last backup that was made of the data on this disk.
#[derive(Debug, Serialize, Deserialize)]
struct LastBackup {
    id: String,
    epoch: u64,
    ended_at_ms: u64,
}

impl LastBackup {
    /// Whether the controllers know of a later one. They may also know only an earlier one, if they were restored.
    fn is_older_than(&self, known: &AssignedBackup) -> bool {
        !known.last_id.is_empty() && known.last_id != self.id && known.last_at_ms > self.ended_at_ms
    }
}

pub(crate) fn subject(volume: &str) -> String {
    format!("age of volume {volume}")
}

fn time(ms: u64) -> String {
    let time = jiff::Timestamp::from_millisecond(i64::try_from(ms).unwrap_or_default()).unwrap_or_default();
    format!("{time:.0}")
}

/// Records a backup, before the controllers hear of it.
pub(crate) fn note_backup(stored: &Stored, epoch: u64, id: &str) {
    let file = stored.dir.join(LAST_BACKUP_FILE);
    let last = LastBackup { id: id.to_owned(), epoch, ended_at_ms: now_ms() };
    let json = serde_json::to_vec(&last).unwrap_or_default();

    // On a full disk, the record of an earlier backup would be a false alarm.
    if disk::replace_file(&file, &json).is_err()
        && let Err(error) = disk::remove_file(&file)
    {
        warn!(volume = stored.config.name, %error, "cannot record the last backup of a volume");
    }
}

/// Has a problem for as long as the last backup of a volume was made of later data than this disk has.
pub(crate) fn compare_with_last_backup(stored: &Stored, assigned: &VolumeAssignment) {
    let name = &assigned.name;
    let json = std::fs::read(stored.dir.join(LAST_BACKUP_FILE)).unwrap_or_default();

    if let Ok(own) = serde_json::from_slice::<LastBackup>(&json)
        && let Some(known) = &assigned.backup
        && own.epoch == assigned.epoch
        && own.is_older_than(known)
    {
        let summary = format!(
            "volume {name} lacks writes that its last backup has, as when a server is put back from a snapshot. Keep the data \
             in use with `ctl backup create --volume {name}`, or take the backup, with the writes until {}: ctl backup restore \
             {name}@{}",
            time(if known.last_as_of_ms == 0 { known.last_at_ms } else { known.last_as_of_ms }),
            known.last_id
        );
        problems::set(&subject(name), [summary]);
    } else {
        problems::clear(&subject(name));
    }
}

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

impl ClusterVolumes {
    /// Makes a copy that is newer than its volume the ordinary volume `NAME.kept-...`. The next round begins a new copy.
    pub(super) async fn keep_newer_copy(&self, assigned: &VolumeAssignment) -> Result<(), Fault> {
        let name = &assigned.name;
        let data = self.remember(name, |memory| Arc::clone(&memory.data));
        let _alone = data.write().await;

        let Some(copy) = self.store().stored(name) else { return Ok(()) };
        let snapshots = copy.image.snapshots().await?;
        let (Some(latest), Some(mark)) = (newest_automatic(&snapshots), copy.mark) else { return Ok(()) };

        // Without a snapshot, the report says that no failover can take this copy any more.
        self.report(vec![report(assigned, Kind::Copied)]).await;
        self.store().promote_snapshot(&copy, latest, self.unfinished(name)?).await?;
        let kept = self.store().set_aside(name, mark).await?;

        let summary = format!(
            "the copy of volume {name} is newer than the volume, and was kept as {kept}. It has the writes until {}; if the \
             status offers a backup too, take the later one",
            time(snapshot_name::time(latest))
        );
        problems::set(&subject(&kept), [summary]);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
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
    fn only_another_backup_that_is_later_shows_that_the_disk_is_old() {
        let own = LastBackup { id: "monday".into(), epoch: 1, ended_at_ms: 100 };
        let known =
            |id: &str, last_at_ms| AssignedBackup { last_id: id.into(), last_at_ms, ..Default::default() };

        assert!(own.is_older_than(&known("tuesday", 200)));
        assert!(!own.is_older_than(&known("monday", 200)), "its report was late");
        assert!(!own.is_older_than(&known("sunday", 50)), "the controllers were restored");
        assert!(!own.is_older_than(&known("", 200)), "the controllers are of an older release");
    }
}
