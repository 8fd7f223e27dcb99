//! A host: containers, which are only remembered states here, and the agent, if it runs.
//!
//! The agent is made of the real parts: [`agent_task::machine::step`] decides about tasks and
//! [`agent_task::assignment`] keeps the set. What its tasks do between them is done here: [`session`] as the
//! session, [`tasks`] as the supervisor, [`engine`] as the engine.

use std::collections::BTreeMap;
use std::sync::Arc;

use controller_core::NodeId;
use proto::v1::TaskAssignment;

use crate::queue::Time;
use agent_task::assignment::AssignmentSet;
use agent_task::machine::{Desired, Seen};
use agent_task::status::Status;

pub(crate) mod engine;
pub(crate) mod removal;
pub(crate) mod session;
pub(crate) mod tasks;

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
    /// By task; they survive the agent.
    pub(crate) containers: BTreeMap<String, Container>,
    pub(crate) agent: Option<Agent>,
}

/// One container.
#[derive(Debug, Clone)]
pub(crate) struct Container {
    pub(crate) seen: Seen,
    pub(crate) image: String,
}

/// The process.
#[derive(Debug, Default)]
pub(crate) struct Agent {
    pub(crate) entries: BTreeMap<String, Entry>,
    /// The newest status of each task that waits to be sent.
    pub(crate) waiting: BTreeMap<String, Status>,
    /// They are about to be sent.
    pub(crate) reporting: bool,
    pub(crate) set: AssignmentSet,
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
}

/// A piece of work on a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    Prepare,
    Start,
    Stop,
    Remove,
    Pause,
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
            containers: BTreeMap::new(),
            agent: None,
        }
    }
}
