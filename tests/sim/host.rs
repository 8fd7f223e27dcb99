//! A host: containers, which are only remembered states here, and the agent, if it runs.
//!
//! The agent is made of the real parts: [`agent_task::machine::step`] decides about tasks and
//! [`agent_task::assignment`] keeps the set. What its tasks do between them is done here: [`session`] as the
//! session, [`tasks`] as the supervisor, [`engine`] as the engine. [`volumes`] judges what containers find on the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller_core::NodeId;
use proto::v1::TaskAssignment;

use self::volumes::Volume;
use crate::queue::Time;
use agent_task::assignment::AssignmentSet;
use agent_task::machine::{Desired, Seen};
use agent_task::status::Status;

pub(crate) mod cluster_volume;
pub(crate) mod engine;
pub(crate) mod removal;
pub(crate) mod session;
pub(crate) mod tasks;
mod transfer;
pub(crate) mod volumes;

/// The machine.
#[derive(Debug)]
pub(crate) struct Host {
    /// What its certificate says.
    pub(crate) node: NodeId,
    pub(crate) powered: bool,
    /// No room for further images.
    pub(crate) full: bool,
    /// Which start of the machine this is.
    pub(crate) boot: u32,
    /// Which start of the agent this is.
    pub(crate) life: u32,
    /// Until then the agent is stopped, and what arrives waits.
    pub(crate) asleep_until: Time,
    /// Until then the agent neither registers nor sends heartbeats or reports.
    pub(crate) stuck_until: Time,
    /// While it is overloaded: how many times longer work on a container takes.
    pub(crate) slowness: Option<u64>,
    /// While it is overloaded: when the work that is queued ends.
    pub(crate) busy_until: Time,
    /// By task; they survive the agent.
    pub(crate) containers: BTreeMap<String, Container>,
    /// By name; they survive their containers.
    pub(crate) volumes: BTreeMap<String, Volume>,
    pub(crate) agent: Option<Agent>,
}

/// A copy of a host's disk.
#[derive(Debug, Default)]
pub(crate) struct DiskImage {
    containers: BTreeMap<String, Container>,
    volumes: BTreeMap<String, Volume>,
}

/// One container.
#[derive(Debug, Clone)]
pub(crate) struct Container {
    pub(crate) seen: Seen,
    /// What it was made from.
    pub(crate) task: Arc<TaskAssignment>,
    /// The names of the volumes that it writes while it runs.
    pub(crate) volumes: Vec<String>,
    /// When the keeper kills it, unless its leases are renewed.
    pub(crate) deadline: Option<Time>,
}

impl Container {
    pub(crate) fn is_running(&self) -> bool {
        matches!(self.seen, Seen::Running { .. })
    }

    fn image(&self) -> &str {
        self.task.container.as_ref().map_or("", |spec| &spec.image)
    }
}

/// The process.
#[derive(Debug, Default)]
pub(crate) struct Agent {
    pub(crate) entries: BTreeMap<String, Entry>,
    /// Tasks that wait for another container to stop.
    pub(crate) blocked: BTreeSet<String>,
    /// The newest status of each task that waits to be sent.
    pub(crate) waiting: BTreeMap<String, Status>,
    /// They are about to be sent.
    pub(crate) reporting: bool,
    pub(crate) set: AssignmentSet,
    pub(crate) volumes: cluster_volume::Duties,
    pub(crate) line: Option<u64>,
    /// The controller has said everything once in this session.
    pub(crate) told: bool,
    /// Its node was removed: it asks less often.
    pub(crate) removed: bool,
    /// The controller to try next.
    pub(crate) member: usize,
}

/// What the agent knows of one task.
#[derive(Debug, Default)]
pub(crate) struct Entry {
    pub(crate) wanted: Option<(Arc<TaskAssignment>, Desired)>,
    pub(crate) status: Option<Status>,
    pub(crate) fault: Option<String>,
    pub(crate) retry_at_ms: Option<u64>,
    pub(crate) failures: u32,
    pub(crate) busy: Option<Work>,
    pub(crate) ports: agent_task::ports::Watch,
}

/// A piece of work on a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    Prepare,
    Start,
    Stop,
    Remove,
    Pause,
    /// Tries the ports that routes lead to.
    Probe,
}

impl Host {
    /// A machine that has never run.
    pub(crate) fn new(node: NodeId) -> Self {
        Self {
            node,
            powered: false,
            full: false,
            boot: 0,
            life: 0,
            asleep_until: 0,
            stuck_until: 0,
            slowness: None,
            busy_until: 0,
            containers: BTreeMap::new(),
            volumes: BTreeMap::new(),
            agent: None,
        }
    }

    /// What its disk holds now.
    pub(crate) fn disk_image(&self) -> DiskImage {
        DiskImage { containers: self.containers.clone(), volumes: self.volumes.clone() }
    }

    /// Overwrites its disk.
    pub(crate) fn restore(&mut self, image: DiskImage) {
        self.containers = image.containers;
        self.volumes = image.volumes;
    }
}
