//! The life of a volume: its states, and the pure function that leads from one to the next.
//!
//! ```text
//!                    ┌────────────── the target has all data ──────────────┐
//!                    ▼                                                     │
//!  created ──► Preparing ── the node confirms ──► Ready ── a move ──► Moving
//!                ▲   ▲                            │   │
//!                │   └─ a copy takes over ─ FailingOver   the disk lacks it
//!                └───── restored or adopted ────────── Lost ◄─┘
//!
//!  any state ── removed ──► Removed, until the nodes have moved its data to their trash
//! ```
//!
//! `life/transitions.txt` lists every state with every transition. Four transitions give up data, and each of them takes a
//! [`Permitted`]: [`Transition::FailOver`], [`Transition::Replace`], [`Transition::Adopt`] and [`Transition::Remove`].

#[cfg(test)]
pub(super) mod tests;

use std::time::Duration;

use data_gate::Permit;
use serde::{Deserialize, Serialize};

use crate::ids::NodeId;
use crate::time::Timestamp;

/// Where a volume's live data is, and what is happening to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum VolumeState {
    /// The node is creating, adopting or replacing the data, and has not confirmed it yet.
    Preparing { node: NodeId, pending: Pending },
    /// The node has confirmed that it has the live data.
    Ready { node: NodeId },
    /// Another node is fetching the data.
    Moving { node: NodeId, pending: Option<Pending>, transfer: VolumeMove },
    /// A copy takes over when the last lease has ended. The node is `None` if the data was lost before.
    FailingOver { node: Option<NodeId>, pending: Option<Pending>, fence: Fence },
    /// The volume's node has said that it does not have the data. Tasks wait until a user chooses how to go on.
    Lost,
    /// The record stays only until all nodes have got rid of their data.
    #[default]
    Removed,
}

/// How a node gets the live data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pending {
    /// The scheduler chose the node for a new, empty volume, and may still choose another.
    Claim,
    /// A user asked for a new volume on this node.
    Create(Option<Origin>),
    /// The node has a volume of that name already.
    Adopt,
    /// The node has a copy, which becomes the live data.
    Promote {
        /// The copy's snapshot; empty for a directory.
        snapshot: String,
        /// As [`super::VolumeCopy::handed_over`].
        handed_over: u64,
    },
    /// The node has other data that takes the volume's place.
    Replace {
        /// A volume of that node, or an entry of its trash.
        from: String,
        /// As [`super::VolumeCopy::handed_over`].
        handed_over: u64,
    },
}

/// What a new volume is filled from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// Another volume of the same node: one of its snapshots, or its current data if `snapshot` is empty.
    Volume { name: String, snapshot: String },
    /// A backup in a restic repository, whose password is in `secret`. An empty `id` means the latest.
    Backup { repository: String, secret: String, id: String },
}

/// A move to another node. All volumes that move together have the same value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeMove {
    pub volumes: Vec<String>,
    pub to: NodeId,
    /// Changes whenever tasks may start on the source again.
    pub attempt: u64,
    pub phase: MovePhase,
    /// When this phase began.
    pub since: Timestamp,
    /// How often the tasks were stopped in vain.
    pub interruptions: u32,
    pub limits: MoveLimits,
    /// A drain started the move.
    pub is_drain: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MoveLimits {
    /// Bytes per second while the tasks run; 0 for no limit.
    pub rate: u64,
    /// The move fails when the tasks have been stopped for longer.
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

/// A fenced volume's node gets no more leases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// From [`super::Volume::serial`].
    pub number: u64,
    /// The copy that a user chose, whatever it lacks.
    pub to: Option<NodeId>,
}

/// Proof that the gate permitted a change that gives up data. The permit's reason is not stored in the Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Permitted(());

impl From<Permit> for Permitted {
    fn from(_: Permit) -> Self {
        Self(())
    }
}

impl Permitted {
    /// For serde alone: a change in the Raft log was permitted when it was proposed.
    pub(crate) fn when_proposed() -> Self {
        Self(())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transition {
    /// The volume's node has reported that it has the live data.
    Confirm,
    /// A node's disk has the live data, by its own record of ID and epoch.
    FindOn(NodeId),
    /// The volume's node has reported that it does not have the data.
    Lose,

    StartMove(VolumeMove),
    /// The move enters another phase or attempt.
    ContinueMove(VolumeMove),
    AbortMove,
    /// The target has synced all data, as this snapshot.
    FinishMove {
        snapshot: String,
    },

    Fence(Fence),
    Unfence,
    /// The controllers were restored from a backup, so whatever was under way has ended one way or the other.
    RestoreControllers,

    /// A copy becomes the live data. What was written after its snapshot is left behind.
    FailOver {
        fence: u64,
        to: NodeId,
        snapshot: String,
        handed_over: u64,
        permitted: Permitted,
    },
    /// Other data of a node becomes the live data, and the old data goes to the trash.
    Replace {
        node: NodeId,
        from: String,
        handed_over: u64,
        permitted: Permitted,
    },
    /// Whatever a node has under the volume's name becomes the live data.
    Adopt {
        node: NodeId,
        permitted: Permitted,
    },
    Remove(Permitted),
}

/// Why a transition is not possible. Each text follows `volume NAME`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransitionError {
    #[error("was removed")]
    Removed,
    #[error("is being created, moved or failed over; see `ctl volume ls -A`")]
    Busy,
    #[error("has lost its data; see `ctl status`")]
    Lost,
    #[error("is not being moved")]
    NotMoving,
    #[error("is still in use on the source of its move")]
    MoveUnfinished,
    #[error("is no longer failing over")]
    NotFenced,
}

/// The state that follows on a transition.
///
/// # Errors
/// The transition is not possible in this state.
pub fn next(state: &VolumeState, transition: Transition) -> Result<VolumeState, TransitionError> {
    use VolumeState::{FailingOver, Lost, Moving, Preparing, Ready, Removed};

    match (state.clone(), transition) {
        (Removed, _) => Err(TransitionError::Removed),
        (_, Transition::Remove(_)) => Ok(Removed),

        // What nodes report.
        (Preparing { node, .. } | Ready { node }, Transition::Confirm) => Ok(Ready { node }),
        (Moving { node, transfer, .. }, Transition::Confirm) => Ok(Moving { node, pending: None, transfer }),
        (FailingOver { node, fence, .. }, Transition::Confirm) => {
            Ok(FailingOver { node, pending: None, fence })
        }
        (Lost, Transition::Confirm) => Err(TransitionError::Lost),
        (_, Transition::FindOn(node)) => Ok(Ready { node }),
        (_, Transition::Lose) => Ok(Lost),

        // Moves.
        (Ready { node }, Transition::StartMove(transfer)) => Ok(Moving { node, pending: None, transfer }),
        (Preparing { node, pending }, Transition::StartMove(transfer)) if pending.keeps_data() => {
            Ok(Moving { node, pending: Some(pending), transfer })
        }
        (Lost, Transition::StartMove(_)) => Err(TransitionError::Lost),
        (_, Transition::StartMove(_)) => Err(TransitionError::Busy),
        (Moving { node, pending, .. }, Transition::ContinueMove(transfer)) => {
            Ok(Moving { node, pending, transfer })
        }
        (Moving { transfer, .. }, Transition::FinishMove { snapshot }) => {
            if transfer.phase != MovePhase::Finishing {
                return Err(TransitionError::MoveUnfinished);
            }
            Ok(Preparing { node: transfer.to, pending: Pending::Promote { snapshot, handed_over: 0 } })
        }
        (_, Transition::ContinueMove(_) | Transition::FinishMove { .. }) => Err(TransitionError::NotMoving),
        (Moving { .. }, Transition::AbortMove) => Ok(state.at_rest()),
        (unchanged, Transition::AbortMove) => Ok(unchanged),

        // A move is aborted for all of its volumes before one of them can get other data.
        (Moving { .. }, Transition::Fence(_) | Transition::Replace { .. } | Transition::Adopt { .. }) => {
            Err(TransitionError::Busy)
        }

        // Failovers.
        (_, Transition::Fence(fence)) => {
            Ok(FailingOver { node: state.node(), pending: state.pending().cloned(), fence })
        }
        (FailingOver { .. }, Transition::Unfence) => Ok(state.at_rest()),
        (unchanged, Transition::Unfence) => Ok(unchanged),
        (
            FailingOver { fence: current, .. },
            Transition::FailOver { fence, to, snapshot, handed_over, .. },
        ) if current.number == fence => {
            Ok(Preparing { node: to, pending: Pending::Promote { snapshot, handed_over } })
        }
        (_, Transition::FailOver { .. }) => Err(TransitionError::NotFenced),

        // Other data.
        (_, Transition::Replace { node, from, handed_over, .. }) => {
            Ok(Preparing { node, pending: Pending::Replace { from, handed_over } })
        }
        (_, Transition::Adopt { node, .. }) => Ok(Preparing { node, pending: Pending::Adopt }),

        // A volume that was new in the backup may have data by now, so it must not be created again.
        (_, Transition::RestoreControllers) => match state.at_rest() {
            Preparing { node, pending } if pending.is_creation() => Ok(Ready { node }),
            at_rest => Ok(at_rest),
        },
    }
}

impl VolumeState {
    pub(super) fn on_node(node: NodeId, pending: Option<Pending>) -> Self {
        match pending {
            Some(pending) => Self::Preparing { node, pending },
            None => Self::Ready { node },
        }
    }

    pub(super) fn node(&self) -> Option<NodeId> {
        match self {
            Self::Preparing { node, .. } | Self::Ready { node } | Self::Moving { node, .. } => Some(*node),
            Self::FailingOver { node, .. } => *node,
            Self::Lost | Self::Removed => None,
        }
    }

    pub(super) fn pending(&self) -> Option<&Pending> {
        match self {
            Self::Preparing { pending, .. } => Some(pending),
            Self::Moving { pending, .. } | Self::FailingOver { pending, .. } => pending.as_ref(),
            Self::Ready { .. } | Self::Lost | Self::Removed => None,
        }
    }

    /// This state without its move or failover.
    fn at_rest(&self) -> Self {
        match self.node() {
            Some(node) => Self::on_node(node, self.pending().cloned()),
            None => Self::Lost,
        }
    }
}

impl Pending {
    /// Whether the volume has no data yet.
    #[must_use]
    pub fn is_creation(&self) -> bool {
        matches!(self, Self::Claim | Self::Create(_))
    }

    /// Whether the node already has the data that the volume is going to have.
    fn keeps_data(&self) -> bool {
        matches!(self, Self::Adopt | Self::Promote { .. })
    }
}
