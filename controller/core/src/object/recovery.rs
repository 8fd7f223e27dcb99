//! A recovery in progress, and the hosts that a recovery or a user has given up. [`crate::recovery`] decides about both.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::ids::{NodeId, ServiceId, TaskId};
use crate::time::Timestamp;

/// What restored controllers have yet to learn or bring back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Recovery {
    /// The nodes that have not said since what their disks hold.
    pub awaited: BTreeSet<NodeId>,
    /// The labels of the nodes that new hosts are to replace, by name, until such a host joins.
    pub former_nodes: BTreeMap<String, BTreeMap<String, String>>,
    /// The volumes that any node may restore, each with the ID of its backup; empty: the latest.
    pub volumes: BTreeMap<String, String>,
    /// The archives of the last backup's images, until they are restored.
    pub images: Vec<String>,
    /// Why the last attempt failed.
    pub error: String,
    /// `None` if only the controllers were restored, from a file or a log. Since generation 20.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_destination: Option<Box<FullRecovery>>,
    /// The nodes that were managers until the recovery. Their replacements are managers again. Since generation 20.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub former_managers: BTreeSet<NodeId>,
    /// The services whose tasks run a revision from after the backup, each with the revision that the backup has.
    /// Since generation 20.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub newer_services: BTreeMap<ServiceId, u64>,
    /// The tasks of the backup that their nodes no longer run, until those have reported that. Since generation 20.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub ended_tasks: BTreeSet<TaskId>,
}

/// What a user has asked of a recovery from the cluster's destination.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RecoveryOptions {
    /// When the state was saved.
    pub backup_at: Timestamp,
    /// Volumes get their latest backups, and not those that the state names.
    pub is_latest: bool,
    /// The cluster has saved a later state, which the user has passed over.
    pub is_earlier: bool,
    /// What becomes of the nodes of the backup.
    pub mode: Mode,
}

/// What a recovery does about the nodes of its backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Each node is awaited until it answers, or a user replaces or removes it.
    #[default]
    WaitForHosts,
    /// As `controller restore` always did, new hosts take over from the nodes that do not answer.
    NewHosts,
    /// The nodes belong to a cluster that goes on. This one leaves them alone, and does nothing outside itself.
    Rehearsal,
    /// A rehearsal that nobody has asked for: the old cluster answered.
    OldClusterRuns,
}

impl Mode {
    /// Whether the cluster is a copy of one that goes on.
    #[must_use]
    pub fn is_rehearsal(self) -> bool {
        matches!(self, Self::Rehearsal | Self::OldClusterRuns)
    }
}

/// A recovery of state, images and volumes from the cluster's destination.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FullRecovery {
    /// What was asked.
    pub options: RecoveryOptions,
    /// When the state was restored.
    pub began_at: Timestamp,
    /// All data is back, or was given up.
    pub is_complete: bool,
    /// It was a rehearsal. The old nodes are not called over, since their cluster may only be off for a moment.
    pub has_taken_over: bool,
    /// The nodes of the backup, and those that have shown since that they joined after it.
    pub known_nodes: BTreeSet<NodeId>,
    /// The addresses of the hosts on which the old cluster still runs, by the names of their nodes.
    pub rivals: BTreeMap<String, String>,
    /// The nodes that a user has removed before they had answered. They are not taken back, but their hosts may return, and
    /// then run the old cluster's tasks. Since generation 21.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub removed_nodes: BTreeMap<NodeId, FormerNode>,
    /// After a restore to an earlier state: the stacks that deploy no commit until a user says so.
    pub paused_stacks: BTreeSet<String>,
    /// The same for services that follow a tag, until they leave this revision.
    pub paused_services: BTreeMap<ServiceId, u64>,
}

/// The hosts that were given up as lost. That may have been wrong, so the cluster is ready for their return.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Replacements {
    /// Their nodes.
    pub nodes: BTreeMap<NodeId, FormerNode>,
    /// The volumes that wait for the host that takes the name of their node, each as in [`Recovery::volumes`].
    pub volumes: BTreeMap<String, String>,
    /// Why the last attempt to restore one of those failed, in a cluster that was never restored.
    pub error: String,
    /// The volumes that have gone on without the disk of their host, by name.
    pub refills: BTreeMap<String, Refill>,
}

/// A node that was given up, or one that joined after the backup and has not said its name yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FormerNode {
    /// The next host that joins under this name takes its place.
    pub name: String,
    /// Those that users had given it.
    pub labels: BTreeMap<String, String>,
    /// Where it is told of the controllers; empty if it belongs to a cluster that goes on.
    pub address: String,
    /// Its agent ran a controller.
    pub was_manager: bool,
    /// When it was given up.
    pub at: Timestamp,
}

/// How a volume went on without the disk of its host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Refill {
    /// The ID that the volume had on that disk.
    pub volume_id: u64,
    /// The epoch that it had there. What nodes have kept of earlier epochs is from earlier failovers.
    pub epoch: u64,
    /// When it got other data.
    pub at: Timestamp,
    /// The time of the backup or copy that it got; `None`: it started empty.
    pub data_of: Option<Timestamp>,
}
