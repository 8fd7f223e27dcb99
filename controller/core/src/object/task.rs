//! A task: one container, once. It is never restarted and never changed; a new task takes its slot.
//!
//! `desired` is written by controllers only, `state` by the agent that owns the task only, and both only grow:
//! of two reports the larger state is the later one, whatever order they arrive in.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ids::{NetworkId, NodeId, ServiceId, TaskId};
use crate::object::{NetworkAddress, TaskFile};
use crate::resources::GenericResources;
use crate::spec::{ContainerSpec, Options, PublishedPort};
use crate::time::Timestamp;

/// The error with which agents of all versions report an OOM kill.
const OUT_OF_MEMORY: &str = "killed: it used more memory than its limit";

/// Where a task is in its life, as its agent last said. The gaps leave room for states to come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[repr(u16)]
pub enum TaskState {
    /// Created.
    New = 0,
    /// Waits for a node that fits.
    #[default]
    Pending = 64,
    /// A node was chosen.
    Assigned = 192,
    /// The agent took it.
    Accepted = 256,
    /// Image pull, snapshot, network.
    Preparing = 320,
    /// Prepared; waits here until it is wanted running.
    Ready = 384,
    /// The container is being started.
    Starting = 448,
    /// The container runs.
    Running = 512,
    /// Exited by itself with code 0.
    Complete = 576,
    /// Stopped because it was no longer wanted.
    Shutdown = 640,
    /// Failed at or after starting.
    Failed = 704,
    /// Could not be prepared: bad image, port in use.
    Rejected = 768,
    /// Its node is gone for good.
    Orphaned = 832,
}

impl TaskState {
    /// Whether nothing more will happen to the task.
    #[must_use]
    pub fn is_finished(self) -> bool {
        self >= Self::Complete
    }

    /// Whether it ended without being asked to.
    #[must_use]
    pub fn ended_by_itself(self) -> bool {
        matches!(self, Self::Complete | Self::Failed | Self::Rejected)
    }
}

impl fmt::Display for TaskState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::New => "new",
            Self::Pending => "pending",
            Self::Assigned => "assigned",
            Self::Accepted => "accepted",
            Self::Preparing => "preparing",
            Self::Ready => "ready",
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Complete => "complete",
            Self::Shutdown => "shutdown",
            Self::Failed => "failed",
            Self::Rejected => "rejected",
            Self::Orphaned => "orphaned",
        })
    }
}

/// What the controllers want of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[repr(u16)]
pub enum Desired {
    /// Be prepared, and wait.
    Ready = 384,
    /// Run.
    Running = 512,
    /// Stop; what is left of it may be kept as history.
    Shutdown = 640,
    /// Stop, and be forgotten.
    Remove = 800,
}

impl fmt::Display for Desired {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Ready => "ready",
            Self::Running => "running",
            Self::Shutdown => "shutdown",
            Self::Remove => "remove",
        })
    }
}

/// What a task runs: the copy of its service's specification it was made from. Never changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskSpec {
    /// The service's name, which outlives the service here.
    pub service_name: String,
    /// What runs.
    pub container: ContainerSpec,
    /// Ports published for it.
    pub ports: Vec<PublishedPort>,
    /// What the image's name stood for when this was stated, so that all its tasks run the same; `None` when nobody knew.
    pub digest: Option<String>,
    /// What it is on, the one that its default route is by first; none: the network `ingress`.
    pub networks: Vec<NetworkId>,
    /// How its container is made beyond that.
    pub options: Options,
    /// See [`crate::ServiceSpec::force`].
    pub force: u64,
    /// The versions of its container's files, in their order.
    pub files: Vec<TaskFile>,
}

/// How often a slot was tried again, as its restart policy counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempts {
    /// Tasks that followed on one that had ended by itself.
    pub count: u32,
    /// When the first of them was made.
    pub since: Timestamp,
}

/// Which of the ports that routes lead to accept connections, as the task's agent last said.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RoutePorts {
    /// These have accepted one.
    pub open: Vec<u16>,
    /// These have not yet.
    pub closed: Vec<u16>,
    /// They are not expected to any more.
    pub timed_out: bool,
}

impl RoutePorts {
    /// Whether nothing was said.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl TaskSpec {
    /// Whether it has ports that every node serves.
    #[must_use]
    pub fn has_mesh_ports(&self) -> bool {
        self.ports.iter().any(PublishedPort::is_mesh)
    }

    /// The image as nodes are to get it: by its digest, where that is known.
    #[must_use]
    pub fn image(&self) -> String {
        container_spec::image::with_digest(&self.container.image, self.digest.as_deref())
    }
}

/// One container, once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// Its id.
    pub id: TaskId,
    /// Grows with every write.
    pub version: u64,
    /// Its service, which may be gone already.
    pub service: ServiceId,
    /// 1 to the service's replicas.
    pub slot: u32,
    /// Where it was placed.
    pub node: Option<NodeId>,
    /// The revision of the service it was made from.
    pub spec_version: u64,
    /// What it runs. A dump of the State holds each revision once.
    #[serde(skip)]
    pub spec: Arc<TaskSpec>,
    /// What is wanted of it.
    pub desired: Desired,
    /// Where it is.
    pub state: TaskState,
    /// When the controller heard of this state.
    pub since: Timestamp,
    /// What is happening, or why it waits.
    pub message: String,
    /// Why it failed or was rejected.
    pub error: String,
    /// Of its process; 128 + signal when it was killed.
    pub exit_code: Option<i32>,
    /// Of the container, once it has one.
    pub address: String,
    /// On its node, while it runs; 0 before.
    pub pid: u32,
    /// Its own on each of its networks, in their order, from the moment it has a node. None if it was placed before
    /// its cluster had networks.
    #[serde(default)]
    pub addresses: Vec<NetworkAddress>,
    /// Its own on its node, from the moment it has one.
    #[serde(default, skip_serializing_if = "GenericResources::is_empty")]
    pub generic: GenericResources,
    /// When it was made.
    pub created_at: Timestamp,
    /// The version of the State that made it. Orders tasks where clocks of leaders may not.
    pub made_in: u64,
    /// When the controller heard that it runs, and waits for no port of a route.
    pub running_since: Option<Timestamp>,
    /// How many tasks of this revision failed in this slot in a row before it; paces the restarts.
    pub failures: u32,
    /// What its restart policy counts.
    #[serde(default)]
    pub attempts: Attempts,
    /// Made to run before the one that it replaces stops.
    #[serde(default)]
    pub beside: bool,
    /// To go to another node, since somebody asked for that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub moves: bool,
    /// The anonymous volumes that it mounts and its slot keeps, as its agent named them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub slot_volumes: Vec<String>,
    /// As they were while it ran.
    #[serde(default, skip_serializing_if = "RoutePorts::is_empty")]
    pub route_ports: RoutePorts,
    /// It exited with code 0 as [`crate::RestartPolicy::may_complete`] allows, and is not replaced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_done: bool,
    /// W3C trace context of what caused it.
    pub trace: Option<Arc<str>>,
    /// The tasks whose namespaces it joins, by the name of their service, from the moment it has a node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub joined: BTreeMap<String, TaskId>,
    /// The autoscaler is about to remove it: it gets no new connections, and finishes those that it has.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_draining: bool,
    /// When it stopped taking connections, because the controllers wanted it to stop.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_requested_at: Option<Timestamp>,
    /// See [`crate::TaskStatus::missing_check_program`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub missing_check_program: String,
}

impl Task {
    /// `web.1`.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{}.{}", self.spec.service_name, self.slot)
    }

    /// How many tasks of its slot and revision ended by themselves before it. A restart policy's window resets the count.
    #[must_use]
    pub fn restarts(&self) -> u32 {
        self.attempts.count.max(self.failures)
    }

    /// Why it ended by itself.
    #[must_use]
    pub fn exit_reason(&self) -> String {
        match self.exit_code {
            Some(code) if self.error.is_empty() => format!("exited with code {code}"),
            _ => self.error.clone(),
        }
    }

    /// Whether the kernel killed it for its memory.
    #[must_use]
    pub fn ran_out_of_memory(&self) -> bool {
        self.error.starts_with(OUT_OF_MEMORY)
    }

    /// Whether it is to run (now or when its turn comes) and has not ended.
    #[must_use]
    pub fn is_wanted(&self) -> bool {
        self.desired <= Desired::Running && !self.state.is_finished()
    }

    /// Whether its reservations count on its node.
    #[must_use]
    pub fn holds_resources(&self) -> bool {
        self.node.is_some() && !self.state.is_finished()
    }

    /// The addresses that nobody else may have.
    #[must_use]
    pub fn held_addresses(&self) -> &[NetworkAddress] {
        if self.holds_resources() { &self.addresses } else { &[] }
    }

    /// Whether new connections may go to it.
    #[must_use]
    pub fn takes_connections(&self) -> bool {
        self.desired == Desired::Running && self.state == TaskState::Running
    }

    /// Whether it is to run, and is not healthy yet.
    #[must_use]
    pub fn is_starting(&self) -> bool {
        self.desired == Desired::Running && self.state < TaskState::Running
    }

    /// Whether it takes connections, but does not listen yet on a port of its routes.
    #[must_use]
    pub fn awaits_port(&self) -> bool {
        self.takes_connections() && self.running_since.is_none()
    }

    /// Whether its container was made, and with it its volumes.
    #[must_use]
    pub fn was_prepared(&self) -> bool {
        self.state >= TaskState::Ready && self.state != TaskState::Rejected
    }

    /// Whether it waits for the scheduler.
    #[must_use]
    pub fn is_unplaced(&self) -> bool {
        self.node.is_none() && self.is_wanted()
    }
}
