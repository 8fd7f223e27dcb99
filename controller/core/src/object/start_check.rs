//! Start checks, which prove that a stack starts from its latest backup: their schedule, progress and last result.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// The checks of one stack. Stored under its name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StartCheck {
    pub schedule: Option<Schedule>,
    /// The number of the last check that was begun.
    pub number: u64,
    /// When that check was begun.
    pub began_at: Timestamp,
    /// How far that check is. `None` once it is over and its preview is gone.
    pub phase: Option<Phase>,
    /// The result of the last check that was not cancelled.
    pub last: Option<Outcome>,
}

/// How often a stack is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    pub every: Duration,
    /// When it was set.
    pub since: Timestamp,
}

/// How far a check is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// It has no preview yet.
    Preparing,
    /// Its preview restores the backups and starts the services.
    Starting(Started),
    /// It has a result or was cancelled, and this preview is being removed.
    Removing { preview: String },
}

/// What the preview of a check was made of.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Started {
    /// The name of the preview's stack.
    pub preview: String,
    /// When the oldest of its backups was made.
    pub backup_at: Timestamp,
    /// All services of the checked stack.
    pub members: Vec<Member>,
}

/// A service of the checked stack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    pub name: String,
    /// The name of its copy in the preview. `None` if it was left out.
    pub copy: Option<String>,
    /// Why it does not count as checked, even if its copy is healthy. Usually empty.
    pub caveat: String,
}

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outcome {
    pub number: u64,
    pub ended_at: Timestamp,
    /// Why the services could not be judged. Usually empty.
    pub error: String,
    /// See [`Started::backup_at`]. Zero if no backup was chosen.
    pub backup_at: Timestamp,
    pub services: Vec<CheckedService>,
}

impl Outcome {
    /// A check that could check no service has failed.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        let has = |verdict| self.services.iter().any(|service| service.verdict == verdict);
        if !self.error.is_empty() || has(Verdict::Failed) || !has(Verdict::Ok) {
            return Verdict::Failed;
        }
        if has(Verdict::NotChecked) { Verdict::NotChecked } else { Verdict::Ok }
    }
}

/// The result for one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckedService {
    pub name: String,
    pub verdict: Verdict,
    pub detail: String,
    /// The last lines of a service that has failed. Its logs are deleted with the preview.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub logs: Vec<String>,
}

/// Whether a service has started from its backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Ok,
    Failed,
    NotChecked,
}

/// One change of a stack's checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub stack: String,
    pub step: Step,
    pub at: Timestamp,
}

/// What a [`Change`] does. A step with a number is refused unless that check is in the phase before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Sets the schedule.
    Schedule { every: Duration },
    /// Removes the schedule, and forgets the last result.
    TurnOff,
    /// Begins a check. Refused while another one is in progress.
    Begin,
    /// Part of the log entry that creates the preview.
    Start { number: u64, started: Started },
    /// Records the result, and has the preview expire.
    End(Outcome),
    /// Has the preview expire without a result.
    Cancel { number: u64 },
    /// The preview is gone.
    Close { number: u64 },
    /// The stack is gone.
    Forget,
}
