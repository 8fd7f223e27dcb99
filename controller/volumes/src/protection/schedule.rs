//! When the cluster is backed up next, and how much of it.

use std::time::Duration;

use controller_base::calendar;
use controller_core::Timestamp;
use controller_core::object::protection::{BackupPolicy, ClusterBackup};

/// Until the first backup, so that whoever has set it up can read its warnings.
const FIRST_DELAY: Duration = Duration::from_secs(60);
/// Until what an incomplete backup lacks is tried again, at most.
const RETRY: Duration = Duration::from_secs(3600);
pub(crate) const DAY: Duration = Duration::from_secs(24 * 3600);

/// How much a backup saves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    Everything,
    /// Only what the last backup lacks.
    Missing,
}

/// When the next backup begins.
pub(crate) fn due(policy: &BackupPolicy, last: Option<&ClusterBackup>) -> Option<Timestamp> {
    full_due(policy, last).into_iter().chain(retry_due(policy, last)).min()
}

/// The backup that is due now, if any is.
pub(crate) fn due_now(policy: &BackupPolicy, last: Option<&ClusterBackup>, now: Timestamp) -> Option<Extent> {
    if full_due(policy, last).is_some_and(|due| due <= now) {
        return Some(Extent::Everything);
    }
    if retry_due(policy, last).is_some_and(|due| due <= now) {
        return Some(Extent::Missing);
    }
    None
}

fn full_due(policy: &BackupPolicy, last: Option<&ClusterBackup>) -> Option<Timestamp> {
    let every = policy.backup.every;
    match last {
        None => after(policy, policy.since, FIRST_DELAY.min(every)),
        // An older release has not recorded what failed.
        Some(last) if !last.error.is_empty() && last.retry.is_none() => {
            after(policy, last.at, RETRY.min(every))
        }
        Some(last) => after(policy, last.at, every),
    }
}

fn retry_due(policy: &BackupPolicy, last: Option<&ClusterBackup>) -> Option<Timestamp> {
    after(policy, last?.retry.as_ref()?.tried_at, RETRY)
}

/// With a time of day, nothing is frozen at any other.
fn after(policy: &BackupPolicy, since: Timestamp, wait: Duration) -> Option<Timestamp> {
    match &policy.at {
        Some(at) => calendar::after(at, since.plus(wait.saturating_sub(DAY))),
        None => Some(since.plus(wait)),
    }
}

#[cfg(test)]
mod tests {
    use container_spec::mount::backup::Backup;
    use controller_core::object::protection::Retry;
    use controller_core::{Schedule, Sealed};

    use super::*;

    const HOUR: u64 = 3_600_000;
    const AT_THREE: Option<&str> = Some("0 3 * * *");

    fn policy(days: u32, at: Option<&str>) -> BackupPolicy {
        BackupPolicy {
            backup: Backup { every: days * DAY, ..Backup::default() },
            at: at.map(|cron| Schedule { cron: cron.to_owned(), time_zone: "UTC".to_owned() }),
            secret: Sealed("".into()),
            since: Timestamp(0),
            keep_all_until: None,
        }
    }

    fn complete() -> ClusterBackup {
        ClusterBackup { at: Timestamp(14 * HOUR), ..ClusterBackup::default() }
    }

    fn incomplete(tried_at_hour: u64) -> ClusterBackup {
        let retry = Retry { tried_at: Timestamp(tried_at_hour * HOUR), ..Retry::default() };
        ClusterBackup { error: "failed".to_owned(), retry: Some(retry), ..complete() }
    }

    /// The hour of the next backup, and its extent.
    fn next(policy: &BackupPolicy, last: &ClusterBackup) -> (u64, Extent) {
        let due = due(policy, Some(last)).unwrap();
        assert_eq!(due_now(policy, Some(last), Timestamp(due.0 - 1)), None);
        (due.0 / HOUR, due_now(policy, Some(last), due).unwrap())
    }

    #[test]
    fn only_what_failed_is_repeated_and_the_next_full_backup_keeps_its_time() {
        let daily = policy(1, None);
        assert_eq!(next(&daily, &complete()), (38, Extent::Everything));
        assert_eq!(next(&daily, &incomplete(14)), (15, Extent::Missing));
        assert_eq!(next(&daily, &incomplete(30)), (31, Extent::Missing));
        assert_eq!(next(&daily, &incomplete(37)), (38, Extent::Everything));
    }

    #[test]
    fn an_incomplete_backup_of_an_older_release_is_repeated_whole() {
        let last = ClusterBackup { retry: None, ..incomplete(14) };
        assert_eq!(next(&policy(1, None), &last), (15, Extent::Everything));
    }

    #[test]
    fn a_time_of_day_holds_also_after_a_backup_by_hand_or_a_failure() {
        assert_eq!(next(&policy(1, AT_THREE), &complete()), (27, Extent::Everything));
        assert_eq!(next(&policy(1, AT_THREE), &incomplete(14)), (27, Extent::Everything));
        assert_eq!(next(&policy(7, AT_THREE), &complete()), (7 * 24 + 3, Extent::Everything));
        assert_eq!(next(&policy(7, AT_THREE), &incomplete(14)), (27, Extent::Missing));
    }
}
