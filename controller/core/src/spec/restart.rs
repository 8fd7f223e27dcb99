//! Whether and when a task that ended by itself is followed by another one.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A task that ran this long was no failure of its start.
pub(crate) const STABLE: Duration = Duration::from_secs(30);

/// After which end a task is replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestartCondition {
    /// After every one; of a job, after every failure.
    #[default]
    Any,
    /// Unless it ended with code 0.
    OnFailure,
    /// Never.
    Never,
}

/// Restarts of the tasks of a service. The default tries for ever, with growing pauses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestartPolicy {
    /// After which end.
    pub condition: RestartCondition,
    /// Milliseconds before each; `None`: none before the first, then growing ones.
    pub delay_ms: Option<u32>,
    /// The most in one window, for each slot; 0: as many as it takes.
    pub max_attempts: u32,
    /// Seconds from the first attempt until they are counted anew; 0: never.
    pub window_seconds: u32,
    /// A task that exits with code 0 has completed, whatever the condition: during its deploy, or later if it is no server.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_complete: bool,
}

impl RestartPolicy {
    /// How long attempts are counted together; `None`: for ever.
    #[must_use]
    pub fn window(&self) -> Option<Duration> {
        (self.window_seconds != 0).then(|| Duration::from_secs(self.window_seconds.into()))
    }
}
