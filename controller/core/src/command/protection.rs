//! Changes of [`Protection`](crate::object::protection::Protection). How each is checked: `apply/protection.rs`.

use serde::{Deserialize, Serialize};

use crate::{
    ids::{NodeId, ServiceId, TaskId},
    object::{
        NetworkAddress,
        node_acts::DataAct,
        protection::{BackupPolicy, ClusterBackup, DiskVolume, OtherCluster, Trash},
    },
};

/// One change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProtectionChange {
    /// The cluster's backups were found at this address, with these keys, whatever the State says.
    FoundAt {
        /// The destination.
        to: String,
        /// As [`BackupPolicy::secret`].
        secret: crate::Sealed,
    },
    /// What a node has when its session begins.
    Inventory {
        /// Who.
        node: NodeId,
        /// `None`: its agent is too old to say.
        inventory: Option<Inventory>,
    },
    /// What a node has in its trash.
    Trash {
        /// Who.
        node: NodeId,
        /// All of it.
        trash: Trash,
    },
    /// What a node has done to the data of volumes, oldest first.
    Acts { node: NodeId, acts: Vec<DataAct> },
    /// Starts, changes or ends the backups of the cluster.
    SetPolicy(Option<BackupPolicy>),
    /// One of them has ended.
    BackedUp(ClusterBackup),
    /// A recovery has brought the images back.
    ImagesRestored,
    /// Why it cannot go on; empty: it can.
    RecoveryFailed(String),
    /// Records where the last backups of the cluster and of its volumes are.
    LearnBackups,
    /// A node has opened a repository for a backup, or deleted backups in it.
    Repository {
        /// Who.
        node: NodeId,
        /// What it says.
        report: RepositoryReport,
    },
    /// A user gives up the backups that a destination had.
    StartOver {
        /// Without a slash at its end.
        destination: String,
    },
    /// The times of backups and copies that lie in the future count as now.
    CorrectFutureTimes,
    /// The leader has had the backups in a repository listed.
    Listed {
        /// As restic names it.
        repository: String,
        /// Why its latest backup could not be restored; empty: it could.
        problem: String,
        /// The latest backup of another cluster in it.
        other_cluster: Option<OtherCluster>,
    },
}

/// What a node says of a repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RepositoryReport {
    /// As restic names it.
    pub repository: String,
    /// restic's ID of it; empty in a report about deleted backups.
    pub id: String,
    /// The node has just created it.
    pub is_created: bool,
    /// Whose backups; empty: the cluster's state or images.
    pub volume: String,
    /// The IDs of the backups that retention has deleted.
    pub deleted: Vec<String>,
    /// No backup with this volume ID is left in it; 0: some are.
    pub emptied_volume_id: u64,
    /// The node has read data back. Since generation 20.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reading: Option<Reading>,
}

/// What came of reading a repository's data back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reading {
    /// The part that was read is intact.
    PartIntact,
    /// All of it is.
    Intact,
    /// Some of it is not.
    Damaged,
}

/// The data of one node, and who uses it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// All that has an ID.
    pub volumes: Vec<DiskVolume>,
    /// The tasks that run. Agents before generation 20 name only those that mount one of the volumes.
    pub tasks: Vec<RunningTask>,
}

/// A task as its node knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningTask {
    /// The task.
    pub id: TaskId,
    /// Its service.
    pub service: ServiceId,
    /// Its slot.
    pub slot: u32,
    /// The revision that it was made from.
    pub spec_version: u64,
    /// On each of its networks.
    pub addresses: Vec<NetworkAddress>,
    /// The names of the volumes that it mounts.
    pub volumes: Vec<String>,
}
