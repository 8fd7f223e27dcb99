//! Notices that a volume's disk has gone back in time, as when a server is put back from its provider's snapshot.
//!
//! The volume then still has the right ID and epoch, and only its copies and backups are newer. Its tasks run, since a user
//! may want just that. But `ctl status` names a newer backup, and [`super::newer_copy`] keeps a newer copy.

use agent_base::{now_ms, problems};
use agent_engine::volume::Stored;
use proto::v1::{AssignedBackup, VolumeAssignment};
use serde::{Deserialize, Serialize};
use tracing::warn;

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

#[cfg(test)]
mod tests {
    use super::*;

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
