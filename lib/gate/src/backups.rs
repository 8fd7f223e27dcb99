//! Decides where backups may begin in an empty repository, and which backups retention deletes.

use std::time::Duration;

use crate::{Permit, Policy};

/// What a node found in the place of a repository that the cluster remembers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// The remembered repository.
    Same,
    /// A repository with another ID.
    Other,
    /// No repository.
    Nothing,
}

impl Found {
    /// Compares restic's IDs. `remembered` is empty for a repository from a release that did not record IDs.
    #[must_use]
    pub fn compare(remembered: &str, found: Option<&str>) -> Self {
        match found {
            None => Self::Nothing,
            Some(id) if remembered.is_empty() || remembered == id => Self::Same,
            Some(_) => Self::Other,
        }
    }
}

/// Permits creating a repository that does not exist, unless it or its whole destination has vanished.
///
/// `has_existed`: the cluster remembers a repository in this very place. `neighbours`: what was found of the other
/// repositories that it remembers in the same destination. One of them is enough to show that the destination is there.
#[must_use]
pub fn create_repository(has_existed: bool, neighbours: &[Found]) -> Option<Permit> {
    let is_destination_there = neighbours.is_empty() || neighbours.contains(&Found::Same);
    if has_existed || !is_destination_there {
        return None;
    }

    Some(Permit::for_policy(Policy::FirstBackup))
}

/// Permits deleting a backup of the state that was only to bridge the time until the next one.
#[must_use]
pub fn supersede(is_interim: bool, has_successor: bool) -> Option<Permit> {
    if !is_interim || !has_successor {
        return None;
    }

    Some(Permit::for_policy(Policy::InterimState))
}

/// Whether retention may count and delete the backups from before a recovery. The cluster that made them may still run
/// and need them, so they stay if it has made one since, and until it has had two intervals to do so.
#[must_use]
pub fn inherits(has_later_backup: bool, since_recovery: Duration, interval: Duration) -> bool {
    !has_later_backup && since_recovery >= interval.saturating_mul(2)
}

/// What `keep` asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// The backups of so many intervals.
    Count(u32),
    /// The backups of so long a time before the newest.
    Time(Duration),
}

/// A backup, as far as retention cares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backup {
    /// When it was made, in milliseconds since 1970, by a clock that may have been wrong.
    pub made_at_ms: u64,
    /// Nothing is missing from it.
    pub is_complete: bool,
    /// The backup stays whatever its age: it is part of the cluster's last complete backup, or was just made.
    pub is_pinned: bool,
}

/// The backups that retention deletes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expired {
    /// For deleting them.
    pub permit: Permit,
    /// The positions of these backups in the list that was judged. There is at least one.
    pub positions: Vec<usize>,
}

/// Decides which of `backups` are deleted. They are in the order in which they were made, and `interval` is the time
/// that the schedule has between two of them.
///
/// A complete backup gives way only to newer complete ones, so the last complete backup always stays. An incomplete one
/// gives way to any. The current time plays no part.
#[must_use]
pub fn expired(backups: &[Backup], keep: Keep, interval: Duration) -> Option<Expired> {
    // Without an interval there is no telling attempts from scheduled backups.
    if interval.is_zero() {
        return None;
    }

    let all: Vec<usize> = (0..backups.len()).collect();
    let complete: Vec<usize> = all.iter().copied().filter(|at| backups[*at].is_complete).collect();
    let oldest_of_all = oldest_kept(backups, &all, keep, interval);
    let oldest_complete = oldest_kept(backups, &complete, keep, interval);

    let mut positions = Vec::new();
    for (position, backup) in backups.iter().enumerate() {
        let oldest = if backup.is_complete { oldest_complete } else { oldest_of_all };
        if position < oldest && !backup.is_pinned {
            positions.push(position);
        }
    }

    if positions.is_empty() {
        return None;
    }
    Some(Expired { permit: Permit::for_policy(Policy::BackupRetention), positions })
}

/// Goes back through the backups at `positions` until `keep` is satisfied, and returns the position of the oldest that stays.
fn oldest_kept(backups: &[Backup], positions: &[usize], keep: Keep, interval: Duration) -> usize {
    let Some((&newest, earlier)) = positions.split_last() else { return 0 };

    let mut oldest = newest;
    let mut oldest_ms = backups[newest].made_at_ms;
    let mut age = Duration::ZERO;
    let mut counted = 1;
    let mut age_when_counted = Duration::ZERO;

    for &position in earlier.iter().rev() {
        // A backup is not newer than the one after it, and a long gap is an outage or a clock that jumped. Neither may
        // age the backups before it by more than the schedule would have.
        let made_at_ms = backups[position].made_at_ms.min(oldest_ms);
        age += Duration::from_millis(oldest_ms - made_at_ms).min(interval);

        let is_satisfied = match keep {
            Keep::Count(count) => counted >= count,
            Keep::Time(time) => age > time,
        };
        if is_satisfied {
            break;
        }

        // Scheduled backups are not exactly one interval apart: each takes its time, and summer time shortens a day.
        if age - age_when_counted >= interval - interval / 10 {
            counted += 1;
            age_when_counted = age;
        }
        oldest = position;
        oldest_ms = made_at_ms;
    }
    oldest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Act;

    const DAY: Duration = Duration::from_secs(24 * 3600);
    const YEAR: u64 = 365 * 24;

    fn at_hours(hours: &[u64]) -> Vec<Backup> {
        let backup =
            |hour: &u64| Backup { made_at_ms: hour * 3_600_000, is_complete: true, is_pinned: false };
        hours.iter().map(backup).collect()
    }

    fn deleted(backups: &[Backup], keep: Keep) -> Vec<usize> {
        expired(backups, keep, DAY).map(|expired| expired.positions).unwrap_or_default()
    }

    #[test]
    fn a_repository_is_created_for_the_first_backup_to_a_destination() {
        assert_eq!(create_repository(false, &[]).map(Permit::act), Some(Act::StartEmpty));
        assert!(create_repository(false, &[Found::Nothing, Found::Same]).is_some());
    }

    #[test]
    fn no_repository_is_created_where_backups_have_vanished() {
        assert_eq!(create_repository(true, &[]), None);
        assert_eq!(create_repository(true, &[Found::Same]), None);
        assert_eq!(create_repository(false, &[Found::Nothing, Found::Other]), None);
    }

    #[test]
    fn a_repository_of_an_older_release_only_has_to_exist() {
        assert_eq!(Found::compare("", Some("b")), Found::Same);
        assert_eq!(Found::compare("", None), Found::Nothing);
        assert_eq!(Found::compare("a", Some("b")), Found::Other);
        assert_eq!(Found::compare("a", Some("a")), Found::Same);
    }

    #[test]
    fn daily_backups_are_kept_by_count_or_by_time() {
        let backups = at_hours(&[0, 24, 47, 72, 96]);
        assert_eq!(deleted(&backups, Keep::Count(1)), [0, 1, 2, 3]);
        assert_eq!(deleted(&backups, Keep::Count(4)), [0]);
        assert_eq!(deleted(&backups, Keep::Count(5)), []);
        assert_eq!(deleted(&backups, Keep::Time(2 * DAY)), [0, 1]);
        assert_eq!(deleted(&[], Keep::Count(1)), []);
    }

    #[test]
    fn the_backups_of_one_interval_count_as_one() {
        let backups = at_hours(&[0, 24, 48, 49, 50, 51, 52]);
        assert_eq!(deleted(&backups, Keep::Count(2)), [0]);
        assert_eq!(deleted(&backups, Keep::Count(3)), []);
    }

    #[test]
    fn incomplete_backups_push_out_no_complete_one_and_do_not_pile_up() {
        let mut backups = at_hours(&[0, 24, 48, 72, 96, 120]);
        for backup in &mut backups[2..] {
            backup.is_complete = false;
        }

        assert_eq!(deleted(&backups, Keep::Count(2)), [2, 3]);
        assert_eq!(deleted(&backups, Keep::Count(1)), [0, 2, 3, 4]);
        assert_eq!(deleted(&backups, Keep::Time(DAY)), [2, 3]);
    }

    #[test]
    fn a_pinned_backup_stays() {
        let mut backups = at_hours(&[0, 24, 48]);
        backups[0].is_pinned = true;
        assert_eq!(deleted(&backups, Keep::Count(1)), [1]);
    }

    #[test]
    fn a_wrong_clock_deletes_nothing_that_a_right_one_would_keep() {
        let right: Vec<u64> = (0..10).map(|day| 2 * YEAR + 24 * day).collect();
        for keep in [Keep::Count(4), Keep::Time(3 * DAY)] {
            let allowed = deleted(&at_hours(&right), keep);
            assert_eq!(allowed, [0, 1, 2, 3, 4, 5]);

            for from in 0..right.len() {
                for until in from..right.len() {
                    for wrong_start in [0, 2 * YEAR - 20, 2 * YEAR + 20, 3 * YEAR] {
                        let mut hours = right.clone();
                        for hour in &mut hours[from..=until] {
                            *hour = *hour - 2 * YEAR + wrong_start;
                        }
                        let gone = deleted(&at_hours(&hours), keep);
                        assert!(gone.iter().all(|it| allowed.contains(it)), "{keep:?} {hours:?}: {gone:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn the_first_backup_after_a_long_outage_deletes_only_one() {
        assert_eq!(deleted(&at_hours(&[0, 24, 48, 72, YEAR]), Keep::Time(3 * DAY)), [0]);
    }

    #[test]
    fn nothing_is_deleted_while_the_interval_is_unknown() {
        assert_eq!(expired(&at_hours(&[0, 24]), Keep::Count(1), Duration::ZERO), None);
    }
}
