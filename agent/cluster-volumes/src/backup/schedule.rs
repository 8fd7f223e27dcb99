//! When a volume with a schedule of its own is backed up.
//!
//! The controllers know the time of the last backup by their clock, and this node compares it with its own. Either may
//! be wrong, so the wait is also measured by a clock that cannot be set.

use std::time::{Duration, Instant};

use agent_base::now_ms;
use proto::v1::AssignedBackup;
use tokio_util::task::AbortOnDropHandle;

use crate::{Assigned, ClusterVolumes};

/// The first backup waits so long for the volume's first task to write something, at most.
const FIRST_DELAY: Duration = Duration::from_secs(60);
/// Until a backup that has failed is tried again, at most.
const RETRY: Duration = Duration::from_secs(300);
/// Between two looks at a backup that runs.
const POLL: Duration = Duration::from_secs(1);

/// The scheduled backups of one volume.
#[derive(Default)]
pub(crate) struct Schedule {
    running: Option<AbortOnDropHandle<()>>,
    /// When the last attempt began, and with which settings.
    attempt: Option<(Instant, AssignedBackup)>,
    last: Option<LastBackup>,
}

impl Schedule {
    /// Gives up the backup that is running, if there is one. It is due again afterwards.
    pub(crate) fn cancel(&mut self) {
        if self.running.take().is_some_and(|running| !running.is_finished()) {
            self.attempt = None;
        }
    }
}

/// What this agent has heard of a volume's last backup.
#[derive(Clone, Copy, Debug)]
struct LastBackup {
    /// 0: there is none.
    at_ms: u64,
    heard_at: Instant,
    /// The backup was made while this agent watched, so `heard_at` is its time.
    is_witnessed: bool,
}

impl LastBackup {
    /// After the controllers have said `at_ms`.
    fn updated(known: Option<Self>, at_ms: u64, now: Instant) -> Self {
        match known {
            Some(known) if known.at_ms == at_ms => known,
            _ => Self { at_ms, heard_at: now, is_witnessed: known.is_some() && at_ms != 0 },
        }
    }

    /// How long the next backup has yet to wait. `created_ms` is when the volume was created.
    fn wait(self, interval: Duration, created_ms: u64, now_ms: u64, now: Instant) -> Duration {
        let (since_ms, delay) = match self.at_ms {
            0 => (created_ms, interval.min(FIRST_DELAY)),
            at_ms => (at_ms, interval),
        };

        let mut passed = now.duration_since(self.heard_at);
        if !self.is_witnessed {
            passed = passed.max(Duration::from_millis(now_ms.saturating_sub(since_ms)));
        }
        delay.saturating_sub(passed)
    }
}

impl ClusterVolumes {
    /// Starts a backup if one is due, and returns when to look again.
    pub(crate) fn schedule_backup(&self, assigned: &Assigned, schedule: &mut Schedule) -> Option<Duration> {
        let settings = assigned.backup.as_ref()?;
        if !assigned.is_applied || settings.interval_ms == 0 {
            schedule.last = None;
            return None;
        }

        let last = LastBackup::updated(schedule.last, settings.last_at_ms, Instant::now());
        schedule.last = Some(last);
        if schedule.running.as_ref().is_some_and(|running| !running.is_finished()) {
            return Some(POLL);
        }

        let interval = Duration::from_millis(settings.interval_ms);
        let mut wait = last.wait(interval, assigned.id, now_ms(), Instant::now());
        if let Some((began, tried)) = &schedule.attempt
            && tried == settings
        {
            wait = wait.max(interval.min(RETRY).saturating_sub(began.elapsed()));
        }
        if !wait.is_zero() {
            return Some(wait);
        }

        let this = self.clone();
        let name = assigned.name.clone();
        // A failed backup is reported to the controllers.
        let backup = tokio::spawn(async move { drop(Box::pin(this.back_up(&name)).await) });
        schedule.running = Some(AbortOnDropHandle::new(backup));
        schedule.attempt = Some((Instant::now(), settings.clone()));
        Some(POLL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);
    const HOUR_MS: u64 = 3_600_000;

    #[test]
    fn an_agent_that_starts_goes_on_from_the_last_backup() {
        let start = Instant::now();
        let last = LastBackup::updated(None, 10 * HOUR_MS, start);
        assert_eq!(last.wait(4 * HOUR, 0, 11 * HOUR_MS, start), 3 * HOUR);
        assert_eq!(last.wait(4 * HOUR, 0, 20 * HOUR_MS, start), Duration::ZERO);
    }

    #[test]
    fn a_time_in_the_future_counts_as_now() {
        let start = Instant::now();
        let last = LastBackup::updated(None, 1000 * HOUR_MS, start);
        assert_eq!(last.wait(HOUR, 0, 0, start), HOUR);
        assert_eq!(last.wait(HOUR, 0, HOUR_MS, start + HOUR), Duration::ZERO);

        let none = LastBackup::updated(None, 0, start);
        assert_eq!(none.wait(HOUR, 1000 * HOUR_MS, 0, start), FIRST_DELAY);
        assert_eq!(none.wait(HOUR, 1000 * HOUR_MS, 0, start + FIRST_DELAY), Duration::ZERO);
    }

    #[test]
    fn a_node_whose_clock_is_ahead_does_not_back_up_without_a_pause() {
        let start = Instant::now();
        let first = LastBackup::updated(None, HOUR_MS, start);
        let second = LastBackup::updated(Some(first), 2 * HOUR_MS, start);
        assert_eq!(second.wait(HOUR, 0, 1000 * HOUR_MS, start), HOUR);
    }
}
