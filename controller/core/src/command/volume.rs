//! The changes of volumes that users, the leader and agents propose. `volume/cluster/apply.rs` checks and applies them.
//!
//! A change that gives up data has a field `permitted`, so it cannot be proposed without a permit of the gate.

use std::{collections::BTreeMap, time::Duration};

use container_spec::mount::cluster::Options;
use serde::{Deserialize, Serialize};

use crate::{
    ids::NodeId,
    object::{
        protection::DiskVolume,
        volume::{MoveLimits, Ownership, Pending, Permitted},
    },
};

/// One change. That of a move, named by any of its volumes, changes all of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeChange {
    /// Gives a name to a volume on a node.
    Create {
        name: String,
        /// The node that is to have the live data.
        node: NodeId,
        labels: BTreeMap<String, String>,
        options: Options,
        /// Where its data comes from.
        pending: Pending,
    },
    /// Declares the data of a node to be that of a volume whose holder is gone or lacks it.
    Relocate {
        name: String,
        /// The node whose data is taken.
        node: NodeId,
        #[serde(skip, default = "Permitted::when_proposed")]
        permitted: Permitted,
    },
    /// Replaces the options. The size never shrinks.
    Configure { name: String, options: Options },
    /// Says which volumes are copied together with one, and to which nodes.
    PlaceCopies {
        name: String,
        /// It, and the others.
        group: Vec<String>,
        /// All that are to have a copy.
        nodes: Vec<NodeId>,
    },
    /// Has the holder of an anonymous volume say whether it is empty. It becomes a cluster volume.
    CheckEmpty {
        name: String,
        /// Where it is.
        node: NodeId,
        /// How often; zero: no longer.
        every: Duration,
    },
    /// Starts a move. Volumes of stacks become cluster volumes.
    StartMove {
        /// Those that move together.
        volumes: Vec<String>,
        /// Where they are.
        from: NodeId,
        /// The target.
        to: NodeId,
        /// What it may cost.
        limits: MoveLimits,
        /// A drain asks for it.
        is_drain: bool,
    },
    /// Has the tasks stopped, and the rest copied.
    FinishMove {
        /// One of its volumes.
        name: String,
        /// As it was seen.
        attempt: u64,
    },
    /// Lets the tasks run on the source again, and goes on copying.
    InterruptMove {
        /// One of its volumes.
        name: String,
        /// As it was seen.
        attempt: u64,
    },
    /// Gives a move up.
    AbortMove {
        /// One of its volumes.
        name: String,
        /// As it was seen.
        attempt: u64,
        reason: String,
    },
    /// Forgets why a drain could not move a volume.
    ClearMoveFailure { name: String },
    /// Starts a failover: the volume's node gets no more leases.
    Fence {
        /// Those that fail over together.
        volumes: Vec<String>,
        /// The node that has them.
        from: NodeId,
        /// The copy that somebody chose.
        to: Option<NodeId>,
    },
    /// Calls a failover off.
    Unfence { name: String },
    /// Makes a copy the live data.
    FailOver {
        /// Each with the number of its fence.
        volumes: Vec<(String, u64)>,
        /// The node with the copies.
        to: NodeId,
        #[serde(skip, default = "Permitted::when_proposed")]
        permitted: Permitted,
    },
    /// Gives an ID to a stack's plain volume.
    Identify {
        name: String,
        /// Where it is.
        node: NodeId,
    },
    /// Says whose a volume is.
    Own {
        name: String,
        /// As its services say.
        ownership: Ownership,
    },
    /// Makes the other node that has its live data the holder, since the holder is gone.
    Follow { name: String },
    /// Puts other data in the place of some volumes, all at once.
    Replace(Vec<Replacement>),
    /// Lets a shorter `keep` take effect.
    ResumeRetention { name: String },
    /// The same for the `keep` of the cluster's backups.
    ResumeClusterRetention,
    /// Has all data of a volume deleted at once.
    Purge {
        name: String,
        #[serde(skip, default = "Permitted::when_proposed")]
        permitted: Permitted,
    },
    /// Has all data of a volume moved to the trash.
    Remove {
        name: String,
        #[serde(skip, default = "Permitted::when_proposed")]
        permitted: Permitted,
    },
    /// What one agent says.
    Report {
        node: NodeId,
        /// They take effect together.
        reports: Vec<VolumeReport>,
    },
}

/// Data that is to be the volume of a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    /// The node that has it.
    pub node: NodeId,
    /// A volume of that node, or an entry of its trash.
    pub from: String,
    /// What it is, with the name that it gets.
    pub volume: DiskVolume,
    /// The epoch of the volume that it replaces, as it was seen; 0: there is none.
    pub replaces: u64,
    #[serde(skip, default = "Permitted::when_proposed")]
    pub permitted: Permitted,
}

/// What an agent says of one volume. It counts only for the ID and epoch that it names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeReport {
    pub name: String,
    /// As it was assigned.
    pub id: u64,
    /// As it was assigned.
    pub epoch: u64,
    pub news: VolumeNews,
    /// Why it did not; empty if it did.
    pub error: String,
}

/// What happened to a volume on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeNews {
    /// The volume's node has the live data, as these options ask.
    Held {
        /// Of the options.
        revision: u64,
    },
    /// A copy has a snapshot on its disk.
    Copied {
        /// Which; empty if it has to start again.
        snapshot: String,
        /// How long ago that was the current state.
        age: Duration,
        /// The [`crate::object::volume::VolumeCopy::number`] that the node was told; 0 from an older agent.
        #[serde(default, skip_serializing_if = "crate::object::is_zero")]
        number: u64,
    },
    /// The node has no data of it any more.
    Cleaned,
    /// The target of a move has nearly all data.
    Precopied {
        /// Of the move.
        attempt: u64,
    },
    /// It has all data on its disk.
    Synced {
        /// Of the move.
        attempt: u64,
        /// Which has it; empty for a directory.
        snapshot: String,
    },
    /// It has lost the source while the tasks were stopped.
    Interrupted {
        /// Of the move.
        attempt: u64,
    },
    /// It cannot take the volume.
    MoveFailed {
        /// Of the move.
        attempt: u64,
    },
    /// The volume's node has made a backup.
    BackedUp {
        /// restic's ID of it.
        id: String,
        /// Where; empty from agents before generation 13.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        repository: String,
        /// How long ago its data was the current state; `None` from agents before generation 20.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        age: Option<Duration>,
    },
    /// The volume's node has looked for data in it.
    Checked {
        /// It has found none.
        is_empty: bool,
    },
    /// The volume's node has no data with this ID.
    Missing,
    /// The volume's node has looked at a volume that it had before it got an ID.
    Described {
        /// Those that name its stack and slot.
        labels: BTreeMap<String, String>,
        /// Its data is with a plugin or a device.
        is_elsewhere: bool,
    },
}
