//! What the leader decides in one pass: changes that are carried out together. How they are checked against the State: `apply/plan.rs`.

use serde::{Deserialize, Serialize};

use crate::command::VolumeChange;
use crate::ids::{NodeId, ServiceId, TaskId};
use crate::object::{Attempts, DataLocation, Desired, NodeStatus};
use crate::time::Timestamp;

/// The changes of one pass, carried out in this order. A change that no longer fits what the State has become
/// meanwhile is left out; the rest is carried out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// Seal of the plan it builds on. The whole plan is refused when another one came first, so a plan can be
    /// proposed again without being carried out twice.
    pub base: u64,
    /// Its own seal.
    pub seal: u64,
    /// Now.
    pub at: Timestamp,
    /// What to do.
    pub changes: Vec<Change>,
}

/// One decision of the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// A node came up or went down.
    Node {
        /// The node.
        node: NodeId,
        /// Its status.
        status: NodeStatus,
        /// Why.
        message: String,
    },
    /// A node went down together with many others, and keeps its tasks for now. Since generation 10.
    Outage {
        /// The node.
        node: NodeId,
        /// Why it is down.
        message: String,
    },
    /// A new task of the service's current revision.
    Create {
        /// Its new id.
        task: TaskId,
        /// Its service.
        service: ServiceId,
        /// Its slot: 1 to replicas, or the number of its node.
        slot: u32,
        /// `Ready` beside the task it will replace, else `Running`; that also beside it if it is to start first.
        desired: Desired,
        /// Failures in a row before it.
        failures: u32,
        /// How often its slot was tried again.
        #[serde(default)]
        attempts: Attempts,
    },
    /// Something else is wanted of a task. Only ever more than before.
    Desire {
        /// The task.
        task: TaskId,
        /// What is wanted.
        desired: Desired,
    },
    /// The node of a stack's volume that has none yet.
    Claim(DataLocation),
    /// Something about cluster volumes.
    Volume(Box<VolumeChange>),
    /// A node for a pending task.
    Place {
        /// The task.
        task: TaskId,
        /// A ready node with room for it.
        node: NodeId,
    },
    /// Why a pending task waits.
    Say {
        /// The task.
        task: TaskId,
        /// In words.
        message: String,
    },
    /// The task's node has been down for too long.
    Orphan {
        /// The task.
        task: TaskId,
    },
    /// A task is forgotten.
    Forget {
        /// The task.
        task: TaskId,
    },
    /// When a job runs next.
    Schedule {
        /// The job.
        service: ServiceId,
        /// Its version when this was decided; left out when it has another by now.
        version: u64,
        /// Then. Filled in by who proposes the plan and has a calendar.
        next: Timestamp,
        /// Whether it also runs now.
        runs: bool,
    },
    /// The run of a scheduled job is over. Since generation 14.
    EndRun {
        /// The job.
        service: ServiceId,
        /// Its version when this was decided; left out when it has another by now.
        version: u64,
        /// It has reached its time limit.
        timed_out: bool,
    },
    /// The update of a service moves on.
    Update {
        /// The service.
        service: ServiceId,
        /// The revision this was decided for; left out when the service has another by now.
        spec_version: u64,
        /// Where to.
        progress: Progress,
    },
}

/// How an update moves on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Progress {
    /// All tasks are of the wanted revision: completed, or rolled back.
    Done,
    /// The tasks of the canary run, and have been monitored.
    CanaryReady,
    /// The slots beyond the canary follow.
    Promote,
    /// A task failed: stop here.
    Pause {
        /// Which, and why.
        message: String,
    },
    /// A task failed: return to the revision before.
    RollBack {
        /// Which, and why.
        message: String,
    },
}

/// What a reconciler decided about one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// In the order they are to be carried out.
    pub changes: Vec<Change>,
    /// When it has to look again although nothing was touched.
    pub due: Option<Timestamp>,
}

impl Outcome {
    pub(crate) fn look_again(&mut self, at: Timestamp) {
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }
}
