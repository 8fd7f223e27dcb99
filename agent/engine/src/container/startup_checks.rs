//! The extra health checks of a task that has never been healthy: when they run, and whether a success counts.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::isolation::NetworkMode;
use super::mount::Mount;
use super::record::Record;
use crate::network::sockets;

/// For a task that does not listen, unless its check has a longer start period.
const START_TIME: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_secs(1);
/// The shortest pause between two looks at its sockets, and between two checks once it listens.
const MIN_PAUSE: Duration = Duration::from_millis(25);

#[derive(Debug)]
pub(super) struct StartupChecks {
    /// `None` if it shares a network, where the sockets may be those of others.
    pid: Option<i32>,
    listening_since: Option<Instant>,
    /// It writes data, and no check has succeeded yet.
    may_be_initialising: bool,
}

impl StartupChecks {
    /// `None` for a container that is no task.
    pub(super) fn of(record: &Record) -> Option<Self> {
        let config = &record.config;
        config.task.is_some().then(|| Self {
            pid: record.life.pid.filter(|_| config.isolation.namespaces.network == NetworkMode::Bridge),
            listening_since: None,
            may_be_initialising: config.mounts.iter().any(Mount::writes_data),
        })
    }

    /// Returns when the next extra check is due, for a task of this `age`. A program that begins to listen is about to be
    /// ready: it is checked at once, and then after pauses that double.
    pub(super) async fn due(&mut self, age: Duration) {
        let longest = (age / 10).max(INTERVAL);
        if let Some(since) = self.listening_since {
            return sleep(since.elapsed().clamp(MIN_PAUSE, longest)).await;
        }
        let until_listening = async {
            loop {
                let began = Instant::now();
                if self.is_listening().await {
                    break;
                }
                // Less often as it ages, and where looking is slow.
                sleep((age / 40).max(10 * began.elapsed()).max(MIN_PAUSE)).await;
            }
        };
        // Whichever comes first.
        let _ = timeout(longest, until_listening).await;
    }

    /// Whether a check that has just succeeded makes the task healthy. PostgreSQL and others initialise their data with a
    /// temporary server that passes `pg_isready` but takes no connections, so such a task has to pass a second time.
    pub(super) async fn accepts_success(&mut self) -> bool {
        !std::mem::take(&mut self.may_be_initialising) || self.is_listening().await
    }

    /// Whether the task has had its time to install a program that its check lacks.
    pub(super) async fn has_started(&mut self, age: Duration, start_period: Duration) -> bool {
        self.is_listening().await || age >= start_period.max(START_TIME)
    }

    async fn is_listening(&mut self) -> bool {
        if self.listening_since.is_none()
            && let Some(pid) = self.pid
            && tokio::task::spawn_blocking(move || sockets::is_listening(pid)).await.unwrap_or(false)
        {
            self.listening_since = Some(Instant::now());
        }
        self.listening_since.is_some()
    }
}
