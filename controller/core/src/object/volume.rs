//! A volume. One node has its live data, and other nodes may have copies.
//!
//! Where the data is, and what is happening to it, is a [`VolumeState`], which only [`life::next`] changes. How a volume is
//! stored, also by older releases, is in `compat.rs`.

mod compat;
pub mod life;

use std::collections::BTreeMap;
use std::time::Duration;

use container_spec::mount::cluster::Options;
use serde::{Deserialize, Serialize};

pub use self::life::{
    Fence, MoveLimits, MovePhase, Origin, Pending, Permitted, Transition, TransitionError, VolumeMove,
    VolumeState,
};
use crate::ids::NodeId;
use crate::object::DataLocation;
use crate::time::Timestamp;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "compat::StoredVolume", into = "compat::StoredVolume")]
pub struct Volume {
    /// Unique in the cluster.
    pub name: String,
    /// The time of its creation in milliseconds. A rename keeps the ID, and no two volumes have the same.
    pub id: u64,
    /// Rises whenever the live data changes its node or is replaced. Disks record it too, so old data is recognised.
    pub epoch: u64,
    state: VolumeState,
    /// The node that has the live data, or had it last.
    pub node_name: String,
    /// Why that node cannot serve the volume; empty if it can.
    pub error: String,

    pub scope: Scope,
    pub store: Store,
    pub labels: BTreeMap<String, String>,
    pub ownership: Ownership,
    pub options: Options,
    pub revision: OptionsRevision,

    /// All other nodes that have data of this volume, or are to get some.
    pub copies: BTreeMap<NodeId, VolumeCopy>,
    /// The volumes whose copies are made at the same instant, because the same tasks mount them.
    pub group: Vec<String>,
    pub empty_check: Option<EmptyCheck>,
    pub backups: BackupStatus,
    pub other_disks: OtherDisks,
    /// Data of earlier epochs was removed or replaced. Nodes move it to their trash instead of deleting it.
    pub trash_before_epoch: u64,

    /// Numbers copies and the attempts of moves and failovers, so that a late message about one does not count for the next.
    pub serial: u64,
    pub move_failure: Option<MoveFailure>,
    pub last_failover: Option<LastFailover>,
}

/// Where a volume's name refers to that volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    /// On every node: the volume has `driver: cluster`, or has been moved.
    #[default]
    Cluster,
    /// Only on its own node, for the stacks that have their data there. Other nodes may have their own volume of that name.
    Node,
}

/// What stores a volume's data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Store {
    /// The node's data directory.
    #[default]
    OwnDisk,
    /// A volume plugin or a device. Such data is never moved, backed up or put into the trash.
    PluginOrDevice,
}

/// What the services that mount a volume say about it, beyond its options.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ownership {
    /// The stack that sets the options; empty if there is none.
    pub stack: String,
    /// The stack whose file the options came from; empty if they were given by hand.
    pub declared_by: String,
    /// The volume is left out of the cluster's backups.
    pub opts_out: bool,
    /// The volume's former name, until a stack mounts it as its own again. Meanwhile the stack's users still have access to
    /// it, but commands for the whole stack leave it alone. Since generation 19.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub renamed_from: String,
}

/// How far the volume's node has followed changes of the options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OptionsRevision {
    /// Rises whenever the options change.
    pub current: u64,
    /// The revision that the node has confirmed. From then on, containers need the lease that those options name.
    pub applied: u64,
    /// The longest lease of any revision that may still be in force.
    pub longest_lease: Duration,
}

impl OptionsRevision {
    #[must_use]
    pub fn is_applied(&self) -> bool {
        self.applied == self.current
    }
}

/// Images declare volumes that are often left unused, and nobody can give those copies. Their node checks whether they are
/// empty, and a failover does not wait for an empty volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EmptyCheck {
    pub every: Duration,
    pub was_empty: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupStatus {
    /// The last good backup.
    pub last: Option<LastBackup>,
    /// Why the backup after that one failed; empty if none did.
    pub error: String,
    /// No backup is deleted until then, because `keep` was shortened or the volume was restored.
    pub keep_all_until: Option<Timestamp>,
    /// Other data has taken the volume's place since its last backup. Since generation 20.
    pub is_outdated: bool,
}

/// What "the latest backup" means. In a folder that is not shared, each node that has had the volume has another latest one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastBackup {
    /// The ID of restic's snapshot.
    pub id: String,
    pub node: NodeId,
    /// When the backup was complete.
    pub at: Timestamp,
    /// How old its data was by then; `None` if an older agent has made it. Since generation 20.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age: Option<Duration>,
}

impl LastBackup {
    /// The backup has what was written until then.
    #[must_use]
    pub fn as_of(&self) -> Timestamp {
        self.at.minus(self.age.unwrap_or_default())
    }
}

/// Live data under this volume's name that other nodes had when they joined.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OtherDisks {
    /// The node whose disk has the current epoch too, as when the volume's host has joined again under a new identity.
    pub duplicate: Option<NodeId>,
    /// The nodes with data of an earlier epoch or with another ID, each with the epoch of that data.
    pub outdated: BTreeMap<NodeId, u64>,
}

/// What a node other than the volume's own has of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeCopy {
    /// The copy is kept up to date. An unwanted one is deleted, unless a move leads to its node.
    pub is_wanted: bool,
    /// The newest complete snapshot that the node has reported; empty if there is none.
    pub snapshot: String,
    /// That snapshot has all that was written until then.
    pub as_of: Timestamp,
    /// Why the last update failed.
    pub error: String,
    /// The node had the live data in this epoch, and may give that data up. With 0, it sets any live data aside instead.
    pub handed_over: u64,
    /// Tells this copy from one that the node had before, and may have deleted. From [`Volume::serial`], since generation 19.
    #[serde(skip_serializing_if = "super::is_zero")]
    pub number: u64,
}

impl VolumeCopy {
    /// Data that a node is to get rid of.
    #[must_use]
    pub fn unwanted(handed_over: u64) -> Self {
        Self { handed_over, ..Self::default() }
    }
}

/// A move that was given up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveFailure {
    pub to: NodeId,
    pub at: Timestamp,
    pub reason: String,
    /// A drain started the move, and tries again.
    pub is_drain: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastFailover {
    pub at: Timestamp,
    /// The name of the node that was lost.
    pub from: String,
    /// The writes of so long may be missing.
    pub loss: Duration,
    /// The option `on-loss: restore` caused the failover, and no command.
    pub is_automatic: bool,
}

impl Volume {
    /// A volume in its first epoch. With `pending`, its node has yet to create or adopt it.
    #[must_use]
    pub fn new(name: &str, id: u64, node: NodeId, node_name: String, pending: Option<Pending>) -> Self {
        Self {
            name: name.to_owned(),
            id,
            epoch: 1,
            state: VolumeState::on_node(node, pending),
            node_name,
            revision: OptionsRevision { current: 1, ..OptionsRevision::default() },
            ..Self::default()
        }
    }

    #[must_use]
    pub fn state(&self) -> &VolumeState {
        &self.state
    }

    /// # Errors
    /// The transition is not possible in this state, which then stays as it is.
    pub(crate) fn change_state(&mut self, transition: Transition) -> Result<(), TransitionError> {
        self.state = life::next(&self.state, transition)?;
        Ok(())
    }

    /// Drops all that nodes do not need in order to get rid of a removed volume's data.
    pub(crate) fn into_removed(self, permitted: Permitted) -> Result<Self, TransitionError> {
        Ok(Self {
            state: life::next(&self.state, Transition::Remove(permitted))?,
            name: self.name,
            id: self.id,
            epoch: self.epoch,
            scope: self.scope,
            copies: self.copies,
            ..Self::default()
        })
    }

    /// The node with the live data. It may be down, or have been removed from the cluster.
    #[must_use]
    pub fn node(&self) -> Option<NodeId> {
        self.state.node()
    }

    /// The node that the scheduler keeps the volume's tasks on. For a lost volume no such node exists, so they wait.
    #[must_use]
    pub fn pinned_node(&self) -> NodeId {
        self.node().unwrap_or(NodeId::NOWHERE)
    }

    /// What the volume's node has yet to confirm.
    #[must_use]
    pub fn pending(&self) -> Option<&Pending> {
        self.state.pending()
    }

    #[must_use]
    pub fn moving(&self) -> Option<&VolumeMove> {
        match &self.state {
            VolumeState::Moving { transfer, .. } => Some(transfer),
            _ => None,
        }
    }

    #[must_use]
    pub fn fence(&self) -> Option<&Fence> {
        match &self.state {
            VolumeState::FailingOver { fence, .. } => Some(fence),
            _ => None,
        }
    }

    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.state == VolumeState::Removed
    }

    /// Whether the volume has no data yet.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.pending().is_some_and(Pending::is_creation)
    }

    /// Whether other data is taking the place of the volume's data.
    #[must_use]
    pub fn is_being_replaced(&self) -> bool {
        matches!(self.pending(), Some(Pending::Replace { .. }))
    }

    /// Whether the volume's tasks are stopped for the last step of a move.
    #[must_use]
    pub fn is_finishing(&self) -> bool {
        self.moving().is_some_and(|transfer| transfer.phase == MovePhase::Finishing)
    }

    #[must_use]
    pub fn stops_tasks(&self) -> bool {
        self.is_finishing() || self.is_being_replaced()
    }

    /// Whether no other node can take the volume over: it has no copies and no lease, and is not being moved or replaced.
    #[must_use]
    pub fn stays_on_its_node(&self) -> bool {
        matches!(self.state, VolumeState::Ready { .. })
            && self.is_on_own_disk()
            && self.options.copies == 0
            && self.options.failover.is_none()
            && !self.copies.values().any(|copy| copy.is_wanted)
    }

    #[must_use]
    pub fn is_cluster_wide(&self) -> bool {
        self.scope == Scope::Cluster
    }

    #[must_use]
    pub fn is_on_own_disk(&self) -> bool {
        self.store == Store::OwnDisk
    }

    /// Whether the volume was empty when its node last checked.
    #[must_use]
    pub fn is_known_empty(&self) -> bool {
        self.empty_check.is_some_and(|check| check.was_empty)
    }

    /// How often the volume's node checks whether it is empty; zero if it does not.
    #[must_use]
    pub fn empty_check_interval(&self) -> Duration {
        self.empty_check.map_or(Duration::ZERO, |check| check.every)
    }

    /// Whether a stack's location of this name refers to this volume, and not to another node's.
    #[must_use]
    pub fn is_meant_by(&self, location: &DataLocation) -> bool {
        self.is_cluster_wide() || location.nodes.keys().eq([&self.pinned_node()])
    }

    /// Where the tasks of a stack that mounts this volume have to run.
    #[must_use]
    pub fn location(&self, stack: &str) -> DataLocation {
        DataLocation {
            stack: stack.to_owned(),
            name: self.name.clone(),
            nodes: [(self.pinned_node(), self.node_name.clone())].into(),
            epoch: 1,
            ..DataLocation::default()
        }
    }
}
