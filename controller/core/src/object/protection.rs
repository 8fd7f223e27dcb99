//! What the cluster keeps in order to undo a loss of data: the nodes' trash, where backups are, and a recovery in progress.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use container_spec::mount::cluster::{Backup, Options};
use container_spec::mount::lineage::Lineage;
use serde::{Deserialize, Serialize};

use crate::{
    ids::NodeId,
    object::{
        File, Sealed, is_zero,
        node_acts::NodeActs,
        recovery::{Recovery, Replacements},
    },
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
    /// The folders and buckets that backups were written to, without a slash at their ends. Since generation 18.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub destinations: BTreeMap<String, Arc<Destination>>,
    /// Where the backups of each volume are, by its ID. Since generation 18.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub volume_backups: BTreeMap<u64, Arc<VolumeBackups>>,
    /// The last backup of the cluster from which nothing is missing. Since generation 18.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_complete: Option<Arc<CompleteBackup>>,
    /// `None` until the cluster is restored from its destination. Since generation 20.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lineage: Option<Lineage>,
    /// The hosts that were given up, and what becomes of their volumes. Since generation 20.
    #[serde(skip_serializing_if = "is_zero")]
    pub replacements: Replacements,
    /// By repository. Since generation 20.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub checks: BTreeMap<String, Arc<RepositoryCheck>>,
}

/// A folder or bucket that has had backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Destination {
    /// Two nodes have found the same repository in it.
    pub is_shared: bool,
    /// By their names in it.
    pub repositories: BTreeMap<String, Repository>,
    /// The ID of the backup that retention deleted last, by which a repeated report is recognised.
    pub last_deleted: String,
}

/// A restic repository that has existed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Repository {
    /// restic's ID of it, as each node has found it. An ID is empty if an older release did not record it.
    pub ids: BTreeMap<NodeId, String>,
}

/// Where the backups of one volume are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeBackups {
    /// The name that the volume has, or had when it was removed.
    pub name: String,
    /// The last one has the latest backup.
    pub places: Vec<BackupPlace>,
}

/// A repository with backups of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPlace {
    /// A key of [`Protection::destinations`].
    pub destination: String,
    /// The name that the volume had then.
    pub name: String,
    /// The secret that opened it; empty: that of the cluster's backups.
    pub secret: String,
    /// The ID that the backups carry. It is another volume's if that was renamed over this one.
    pub volume_id: u64,
    /// The node that made the last of them.
    pub node: NodeId,
    /// When that rename was, for the place with the other volume's latest backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited_at: Option<Timestamp>,
}

impl BackupPlace {
    /// As restic names it.
    #[must_use]
    pub fn repository(&self) -> String {
        format!("{}/{}", self.destination, self.name)
    }

    /// Whether both mean the same backups.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.destination == other.destination && self.name == other.name && self.volume_id == other.volume_id
    }
}

/// The parts that a complete backup of the cluster names. Retention deletes none of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CompleteBackup {
    /// restic's ID of each volume's backup, by the volume's ID.
    pub volumes: BTreeMap<u64, String>,
    /// As [`ClusterBackup::images`].
    pub images: Vec<String>,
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
    /// For those that were copies: until when they have the writes. Since generation 21.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub copied_at: BTreeMap<String, Timestamp>,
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
    /// What is tried again, if it is incomplete. Since generation 18.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
    /// A checksum of the state as it was last saved, by this backup or after a change since. Since generation 20.
    #[serde(skip_serializing_if = "is_zero")]
    pub state_checksum: u64,
}

/// What an incomplete backup of the cluster has yet to save.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Retry {
    /// When the last attempt began.
    pub tried_at: Timestamp,
    /// The IDs of the volumes that failed.
    pub volumes: BTreeSet<u64>,
    /// The state was not saved either.
    pub lacks_state: bool,
}

/// What the last looks at one repository have found. Each problem is empty if there was none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RepositoryCheck {
    /// Why its latest backup could not be restored now.
    pub problem: String,
    /// Data that was read back did not match. That lasts until all of it has been read without a fault.
    pub is_damaged: bool,
    /// When a part of it was last read back, or else when it was first looked at.
    pub read_at: Timestamp,
    /// The latest backup that another cluster has made there.
    pub other_cluster: Option<OtherCluster>,
}

/// A backup of another cluster in a repository of this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherCluster {
    /// When it was made.
    pub at: Timestamp,
    /// One of the two clusters was restored from a backup of the other, so both have the same stacks.
    pub is_twin: bool,
}
