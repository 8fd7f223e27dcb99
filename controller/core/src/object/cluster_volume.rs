//! A volume that the cluster owns: one node, the holder, has its live data, and others may have copies.

use std::{collections::BTreeMap, time::Duration};

use container_spec::mount::cluster::Options;
use serde::{Deserialize, Serialize};

use crate::{ids::NodeId, object::Volume, time::Timestamp};

/// A volume with an ID. Unless it is plain, its name means it on every node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterVolume {
    /// Unique in the cluster.
    pub name: String,
    /// When it was created, in milliseconds; differs from that of every earlier volume of its name.
    pub id: u64,
    /// Rises whenever the holder changes.
    pub epoch: u64,
    /// `None`: it was removed, and nodes still have to delete its data.
    pub holder: Option<NodeId>,
    /// Outlives the node.
    pub holder_name: String,
    /// Free text by key.
    pub labels: BTreeMap<String, String>,
    /// What is asked of it.
    pub options: Options,
    /// Rises whenever `options` changes.
    pub revision: u64,
    /// The revision that a holder has confirmed. From then on its containers need the lease that it names.
    pub applied: u64,
    /// The longest lease that may still be in force.
    pub longest_lease: Duration,
    /// What the holder has yet to confirm.
    pub pending: Option<Pending>,
    /// What the holder cannot do.
    pub error: String,
    /// All other nodes that have, or are to have, data of it.
    pub copies: BTreeMap<NodeId, VolumeCopy>,
    /// The volumes whose copies are made at the same instant, because the same tasks mount them.
    pub group: Vec<String>,
    /// How often its holder looks whether it is empty; zero: never. Images declare volumes that are often left unused, and
    /// nobody can give those copies.
    pub empty_check: Duration,
    /// It was at the last look, so a failover of its group does without it.
    pub is_empty: bool,
    /// Its move in progress.
    pub moving: Option<VolumeMove>,
    /// Why the last one failed.
    pub move_failure: Option<MoveFailure>,
    /// Its failover in progress.
    pub fence: Option<Fence>,
    /// Numbers attempts of moves and fences, so that a late message about one does not count for the next.
    pub serial: u64,
    /// Its last good backup.
    pub last_backup: Option<LastBackup>,
    /// Why the one after it failed.
    pub backup_error: String,
    /// A stack's volume of the driver `local` that was never moved. Its name means it only to stacks with a [`Volume`] on its node.
    pub is_plain: bool,
    /// Its data is with a plugin or a device.
    pub is_elsewhere: bool,
    /// Whose it is.
    pub ownership: Ownership,
    /// Data of earlier epochs was removed or replaced, and goes to the trash.
    pub trash_before_epoch: u64,
    /// Another node whose disk has the live data of this epoch, as when the holder's host has joined again.
    pub also_on: Option<NodeId>,
    /// The nodes that came with other live data of this name: of an earlier epoch, or with another ID. Each with
    /// that epoch.
    pub other_data: BTreeMap<NodeId, u64>,
    /// No backup is deleted until then, because `keep` was shortened.
    pub keep_all_until: Option<Timestamp>,
    /// The last time that a copy took its place.
    pub last_failover: Option<LastFailover>,
}

/// What the services that mount a volume say about it, beyond its options.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ownership {
    /// The stack that sets its options; empty: none.
    pub stack: String,
    /// The stack whose file its options came from; empty: they were given by hand.
    pub declared_by: String,
    /// It is left out of the cluster's backups.
    pub opts_out: bool,
}

/// A failover that has happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastFailover {
    /// When.
    pub at: Timestamp,
    /// The name of the node that was lost.
    pub from: String,
    /// Of how long the writes may be missing.
    pub loss: Duration,
    /// Nobody asked for it.
    pub is_automatic: bool,
}

/// What "the latest backup" means. In a folder that is not shared, each node that has held the volume has another latest one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastBackup {
    /// restic's ID of it.
    pub id: String,
    /// The node that made it.
    pub node: NodeId,
    /// When it was complete.
    pub at: Timestamp,
}

/// How a holder gets its live data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pending {
    /// The scheduler chose the node for a new, empty volume, and may choose another.
    Claim,
    /// Somebody asked for a new volume there.
    Create(Option<Origin>),
    /// The node has a volume of that name.
    Adopt,
    /// The node has a copy.
    Promote {
        /// Which state of it; empty for a directory.
        snapshot: String,
        /// As [`VolumeCopy::handed_over`].
        handed_over: u64,
    },
    /// The node has other data that takes its place.
    Replace {
        /// A volume of that node, or an entry of its trash.
        from: String,
        /// As [`VolumeCopy::handed_over`].
        handed_over: u64,
    },
}

/// What a new volume is filled from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// Another volume of the same node.
    Volume {
        /// Its name.
        name: String,
        /// Empty: as it is now.
        snapshot: String,
    },
    /// A backup.
    Backup {
        /// As restic names it.
        repository: String,
        /// The secret with its password.
        secret: String,
        /// Empty: the latest.
        id: String,
    },
}

/// What a node other than the holder has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeCopy {
    /// It is to be kept up to date. Else it is deleted, unless a move leads to it.
    pub is_wanted: bool,
    /// Its newest complete snapshot that is known here; empty: none.
    pub snapshot: String,
    /// That has all that was written until then.
    pub as_of: Timestamp,
    /// Why its last update failed.
    pub error: String,
    /// The node was the holder in this epoch, and all that it had then is safe elsewhere. 0: it never was.
    pub handed_over: u64,
}

/// A move. All volumes that move together have the same.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeMove {
    /// All of them.
    pub volumes: Vec<String>,
    /// The target.
    pub to: NodeId,
    /// Changes when tasks may start on the source again.
    pub attempt: u64,
    /// How far it is.
    pub phase: MovePhase,
    /// Since when.
    pub since: Timestamp,
    /// How often the tasks were stopped in vain.
    pub interruptions: u32,
    /// How it was asked for.
    pub limits: MoveLimits,
    /// A drain started it.
    pub is_drain: bool,
}

/// What a move may cost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MoveLimits {
    /// Bytes per second while the tasks run; 0: no limit.
    pub rate: u64,
    /// It fails when the tasks have been stopped for longer.
    pub max_pause: Option<Duration>,
}

/// How far a move is. It ends when the target reports that it has all data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MovePhase {
    /// The target fetches the data while the tasks run.
    Copying,
    /// The rest does not shrink any more.
    Precopied,
    /// The tasks are stopped, and the target fetches the rest.
    Finishing,
}

/// A move that was given up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveFailure {
    /// Its target.
    pub to: NodeId,
    /// When.
    pub at: Timestamp,
    /// Why.
    pub reason: String,
    /// A drain started it, and tries again.
    pub is_drain: bool,
}

/// The holder gets no more leases, and a copy takes its place when the last one has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// From [`ClusterVolume::serial`].
    pub number: u64,
    /// The copy that somebody chose, whatever it lacks.
    pub to: Option<NodeId>,
}

impl ClusterVolume {
    /// Whether its tasks are stopped for a move.
    #[must_use]
    pub fn is_finishing(&self) -> bool {
        self.moving.as_ref().is_some_and(|moving| moving.phase == MovePhase::Finishing)
    }

    /// Whether its tasks are stopped: for a move, or while its data is replaced.
    #[must_use]
    pub fn stops_tasks(&self) -> bool {
        self.is_finishing() || matches!(self.pending, Some(Pending::Replace { .. }))
    }

    /// Whether it has no data yet.
    #[must_use]
    pub fn is_new(&self) -> bool {
        matches!(self.pending, Some(Pending::Claim | Pending::Create(_)))
    }

    /// Whether a stack's record of its name is about this volume, and not about another node's.
    #[must_use]
    pub fn is_meant_by(&self, record: &Volume) -> bool {
        !self.is_plain || record.nodes.keys().eq(&self.holder)
    }

    /// What the scheduler knows of it.
    #[must_use]
    pub fn placement(&self, stack: &str) -> Volume {
        Volume {
            stack: stack.to_owned(),
            name: self.name.clone(),
            nodes: self.holder.iter().map(|node| (*node, self.holder_name.clone())).collect(),
            epoch: 1,
            ..Volume::default()
        }
    }
}
