//! The states of a container.

use serde::{Deserialize, Serialize};

/// Where a container is in its life.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ContainerState {
    /// Made, never started.
    Created,
    /// Its first process lives.
    Running,
    /// It lives and stands still.
    Paused,
    /// Its first process has ended, and it is about to be started again.
    Restarting,
    /// Its first process has ended.
    Exited,
}

impl ContainerState {
    /// Whether its first process lives, be it that it stands still.
    pub fn is_alive(self) -> bool {
        matches!(self, ContainerState::Running | ContainerState::Paused)
    }

    /// Whether its first process has ended, be it for good or not.
    pub fn has_ended(self) -> bool {
        matches!(self, ContainerState::Exited | ContainerState::Restarting)
    }
}

impl std::fmt::Display for ContainerState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            ContainerState::Created => "created",
            ContainerState::Running => "running",
            ContainerState::Paused => "paused",
            ContainerState::Restarting => "restarting",
            ContainerState::Exited => "exited",
        })
    }
}
