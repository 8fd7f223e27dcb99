//! What the cluster keeps in order to undo a loss of data: the nodes' trash, its own backups, and a recovery in progress.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use container_spec::mount::cluster::{Backup, Options};
use serde::{Deserialize, Serialize};

use crate::{
    ids::NodeId,
    object::{File, Sealed, node_acts::NodeActs},
    spec::Schedule,
    time::Timestamp,
};

/// One for the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Protection {
    /// The highest ID that a volume was given.
    pub last_volume_id: u64,
    /// As the nodes have reported it.
    pub trash: BTreeMap<NodeId, Arc<Trash>>,
    /// What the nodes have done to data.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub acts: BTreeMap<NodeId, NodeActs>,
    /// The options of volumes that may still be in a trash, by name.
    pub removed: BTreeMap<String, RemovedVolume>,
    /// Removed secrets that the backups of some volume still need, by name.
    pub secrets: BTreeMap<String, Arc<File>>,
    /// The backups of the whole cluster.
    pub policy: Option<BackupPolicy>,
    /// The last of those.
    pub last_backup: Option<ClusterBackup>,
    /// Since the controllers were last restored from a backup.
    pub recovery: Option<Recovery>,
}

/// Data on a node's disk, as that disk describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskVolume {
    /// The volume's name.
    pub name: String,
    /// Its ID; 0: it has none.
    pub id: u64,
    /// In which the node got it.
    pub epoch: u64,
    /// Else it is a copy.
    pub is_live: bool,
    /// It was about to leave the node, so another one may have newer data.
    pub is_sealed: bool,
    /// Of the driver `local`.
    pub is_plain: bool,
    /// `None`: it is a directory.
    pub size: Option<u64>,
    /// Those that name its stack and slot.
    pub labels: BTreeMap<String, String>,
}

/// What one node has that no volume of the cluster is any more.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Trash {
    /// By key.
    pub entries: BTreeMap<String, DiskVolume>,
    /// Names of its volumes with writes that a failover left behind.
    pub set_aside: Vec<String>,
}

/// What a volume gets back when it leaves the trash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedVolume {
    /// When it was removed.
    pub at: Timestamp,
    /// What was asked of it.
    pub options: Options,
}

/// Where and when the state, the images and the stacks' volumes are backed up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPolicy {
    /// Destination, interval and retention.
    pub backup: Backup,
    /// The time of day.
    pub at: Option<Schedule>,
    /// The password and the store's keys. No service can mount them: they open the cluster's own keys.
    pub secret: Sealed,
    /// When it was set.
    pub since: Timestamp,
    /// No backup is deleted until then, because `keep` was shortened.
    pub keep_all_until: Option<Timestamp>,
}

/// One backup of the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterBackup {
    /// When it began.
    pub at: Timestamp,
    /// The destination at that time. It counts for no other.
    pub to: String,
    /// restic's IDs of the archives with its images.
    pub images: Vec<String>,
    /// What it lacks, and why.
    pub error: String,
}

/// What restored controllers have yet to learn or bring back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Recovery {
    /// The nodes that have not said since what their disks hold.
    pub awaited: BTreeSet<NodeId>,
    /// The labels of the nodes that new hosts are to replace, by name, until such a host joins.
    pub former_nodes: BTreeMap<String, BTreeMap<String, String>>,
    /// The volumes to restore on those, each with the ID of its backup; empty: the latest.
    pub volumes: BTreeMap<String, String>,
    /// As [`ClusterBackup::images`], until they are restored.
    pub images: Vec<String>,
    /// Why the last attempt failed.
    pub error: String,
}
