//! Generations: the versions of the Raft log's format.
//!
//! While a cluster is upgraded, controllers of two versions follow one log, and one that
//! meets a command it does not know has to stop. So each says which generation of commands it knows, and nothing newer
//! is written before all of them do.

use serde::{Deserialize, Serialize};

/// The first generation of controllers and agents that knows cluster volumes.
pub const CLUSTER_VOLUME: u32 = 8;

/// The first generation of controllers and agents that knows autoscaling and canaries.
pub const STEERING: u32 = 10;

/// The first generation with a registry, trust rules, and services that follow a tag.
pub const REGISTRY: u32 = 12;

/// The first generation of controllers and agents in which all volumes of stacks have IDs.
pub const PROTECTION: u32 = 13;

/// The first generation that knows colocation, hooks, Compose's names, the runs of jobs, and draining before scaling down.
pub const COMPOSE: u32 = 14;

/// The first generation that knows how nodes reach each other: see [`crate::network::underlay`].
pub const UNDERLAY: u32 = 15;

/// The first generation with users of stacks, single sign-on, and receivers of alerts for some stacks or by mail.
pub const TEAMS: u32 = 16;

/// The first generation with previews, stacks that follow git, and the commits of revisions.
pub const GIT: u32 = 17;

/// The first generation that remembers backup repositories, completed jobs, and what was done to data.
pub const LASTING_RECORDS: u32 = 18;

/// The first generation in which only the leader ends a pause of retention, after a day that it has counted. It also
/// remembers the former name of a renamed volume, and numbers the copies of volumes.
pub const COUNTED_PAUSES: u32 = 19;

/// The first generation of controllers and agents that replaces hosts, tells the backups of two clusters apart, and
/// checks its backups by itself.
pub const RECOVERY: u32 = 20;

/// The first generation that remembers the nodes that were removed during a recovery, and the times of copies that nodes
/// have set aside.
pub const LATE_RETURNS: u32 = 21;

/// The first generation with variables of stacks, a default domain, `pre_start` steps, and deploys that change nothing but
/// are recorded.
pub const VARIABLES: u32 = 22;

/// The first generation of controllers and agents with volumes on XFS, snapshots before deploys, and events for freezes.
pub const REFLINKS: u32 = 23;

/// The generation of this version. Whoever adds a command, or a field to one that an earlier version must not lose, raises it
/// and names the command in `command/generation.rs`.
pub const GENERATION: u32 = 23;

/// The program of one controller; the default is one that has not said it yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// As people call it: 0.1.0.
    pub version: String,
    /// The newest [`crate::command::Command::generation`] that it understands.
    pub generation: u32,
}

impl Release {
    /// This program.
    #[must_use]
    pub fn own() -> Self {
        Self { version: env!("CARGO_PKG_VERSION").to_owned(), generation: GENERATION }
    }
}
