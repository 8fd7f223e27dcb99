//! What a command changed. Every controller computes the same events; who acts on them is another matter.
//!
//! Nothing may depend on receiving them: what has to be done follows from the State alone.

use serde::{Deserialize, Serialize};

use crate::{
    ids::{ClusterId, FileId, NetworkId, NodeId, ServiceId, TaskId, UserId},
    object::{Desired, NodeStatus, TaskState, UpdateState},
    refusal::Refusal,
};

/// One change of the State, or the reason why there is none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// The command was not carried out.
    Refused(Refusal),
    /// The cluster was made.
    ClusterMade(ClusterId),
    /// A join token was made.
    TokenCreated,
    /// A controller was let in, with this number.
    ControllerAdmitted(u64),
    /// A controller is elsewhere, or is to be something else.
    ControllerChanged(u64),
    /// A controller left.
    ControllerRemoved(u64),
    /// A node was let in under this name.
    NodeAdmitted {
        /// Its id.
        node: NodeId,
        /// Its unique name.
        name: String,
    },
    /// A node said what it is.
    NodeRegistered(NodeId),
    /// A node came up or went down.
    NodeChanged {
        /// The node.
        node: NodeId,
        /// Its status now.
        status: NodeStatus,
    },
    /// People changed what a node is to them.
    NodeUpdated(NodeId),
    /// A node was forgotten.
    NodeRemoved(NodeId),
    /// The cluster is run in another way.
    ClusterChanged,
    /// A service was created.
    ServiceCreated(ServiceId),
    /// A service has another specification.
    ServiceUpdated(ServiceId),
    /// The update of a service moved on.
    UpdateMoved {
        /// The service.
        service: ServiceId,
        /// Where its update is now.
        state: UpdateState,
    },
    /// A service was removed.
    ServiceRemoved(ServiceId),
    /// A network was created.
    NetworkCreated(NetworkId),
    /// A network was removed.
    NetworkRemoved(NetworkId),
    /// A secret or config is kept.
    FileCreated(FileId),
    /// A secret or config was changed.
    FileUpdated(FileId),
    /// A secret or config was forgotten.
    FileRemoved(FileId),
    /// A stack, by its name, took a step or was removed.
    StackChanged(String),
    /// The record of a stack's volume, by its name, was written or removed.
    VolumeChanged(String),
    /// The trash, the cluster's backups or its recovery changed, and perhaps volumes with it.
    ProtectionChanged,
    /// The roots whose certificates count are others.
    RootChanged,
    /// Alerts, their receivers or silences changed.
    AlertsChanged,
    /// The registry, the trust rules, or what is known of an image changed.
    ImagesChanged,
    /// A user was made, or may do something else.
    UserChanged(UserId),
    /// A user was removed.
    UserRemoved(UserId),
    /// An entry was written to the audit log.
    Noted,
    /// A plain container is on a network, by this id.
    ContainerAttached(TaskId),
    /// A plain container is off a network.
    ContainerDetached(TaskId),
    /// A task was made.
    TaskCreated(TaskId),
    /// A task got a node.
    TaskPlaced {
        /// The task.
        task: TaskId,
        /// The node.
        node: NodeId,
    },
    /// Something else is wanted of a task.
    TaskDesired {
        /// The task.
        task: TaskId,
        /// What.
        desired: Desired,
    },
    /// A task moved on, or says something else.
    TaskObserved {
        /// The task.
        task: TaskId,
        /// Where it is.
        state: TaskState,
    },
    /// A task was forgotten.
    TaskForgotten(TaskId),
}
