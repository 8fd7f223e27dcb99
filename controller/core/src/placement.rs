//! Why a node cannot take a task, and the words for it.

pub mod ability;

use std::fmt;

use crate::object::{Availability, DISK_FULL, Node, NodeStatus};
use crate::resources::{Bytes, Cores};
use crate::spec::{Constraint, PublishedPort};

safe_text::message_error! {
    /// Why tasks or data cannot go where they are wanted, and what to do about it.
    PlacementError
}

/// Why one node cannot take a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// It was admitted and has not connected yet.
    Unknown,
    /// It is down.
    Down {
        /// Why the controllers think so.
        message: String,
    },
    /// People let it take no more tasks.
    Paused,
    /// People are emptying it.
    Drained,
    /// There is no room on its disk.
    DiskFull,
    /// It cannot do what a volume needs.
    Lacks(ability::Ability),
    /// It has as many tasks as its agent allows.
    TaskLimit(u32),
    /// The task would be on the node's default bridge, which may have no port left.
    BridgeFull,
    /// It has as many tasks of the service as may be on one node.
    Enough(u32),
    /// A constraint of the service excludes it.
    Constraint(Constraint),
    /// It does not have this data of the task's stack: `volume shop_db`.
    Data(String),
    /// The services that the task is colocated with run on another node.
    Apart,
    /// Too little processor is left, in billionths of a core.
    Processor {
        /// What the task reserves.
        wanted: u64,
        /// What is left.
        free: u64,
    },
    /// Too little memory is left, in bytes.
    Memory {
        /// What the task reserves.
        wanted: u64,
        /// What is left.
        free: u64,
    },
    /// Too few units of a generic resource are left.
    Generic {
        /// Its kind.
        kind: String,
        /// What the task takes.
        wanted: u32,
        /// What is left.
        free: u32,
    },
    /// Another task has a port of the node that this one wants for itself.
    Port(PublishedPort),
}

/// Of one node: "lacks memory: 100 MiB free, 512 MiB wanted".
impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str("has not connected yet"),
            Self::Down { message } => write!(f, "is down: {message}"),
            Self::Paused => f.write_str("is paused"),
            Self::Drained => f.write_str("is drained"),
            Self::Lacks(ability) => write!(f, "lacks {}", ability.text()),
            Self::DiskFull => f.write_str("has a full disk"),
            Self::TaskLimit(limit) => write!(f, "has reached its limit of {limit} tasks (agent --max-tasks)"),
            Self::BridgeFull => {
                write!(f, "has {MAX_BRIDGE_TASKS} tasks, too many for a bridge (use an overlay network)")
            }
            Self::Enough(most) => write!(f, "has {most} of its tasks already, the maximum per node"),
            Self::Constraint(constraint) => write!(f, "does not match {constraint}"),
            Self::Data(data) => write!(f, "lacks {data}"),
            Self::Apart => f.write_str("lacks the services that it runs beside"),
            Self::Processor { wanted, free } => {
                write!(f, "lacks CPU: {} free, {} wanted", Cores(*free), Cores(*wanted))
            }
            Self::Memory { wanted, free } => {
                write!(f, "lacks memory: {} free, {} wanted", Bytes(*free), Bytes(*wanted))
            }
            Self::Generic { kind, wanted, free } => write!(f, "lacks {kind}: {free} free, {wanted} wanted"),
            Self::Port(port) => write!(f, "has another task on its port {port}"),
        }
    }
}

impl Reason {
    /// As [`fmt::Display`], without amounts that change all the time.
    pub(crate) fn summary(&self) -> String {
        self.phrases().0
    }

    /// What is said of one node, and of several.
    pub(crate) fn phrases(&self) -> (String, String) {
        match self {
            Self::Unknown => ("has not connected yet".to_owned(), "have not connected yet".to_owned()),
            Self::Down { .. } => ("is down".to_owned(), "are down".to_owned()),
            Self::Paused => ("is paused".to_owned(), "are paused".to_owned()),
            Self::Drained => ("is drained".to_owned(), "are drained".to_owned()),
            Self::Lacks(ability) => (self.to_string(), format!("lack {}", ability.text())),
            Self::DiskFull => ("has a full disk".to_owned(), "have a full disk".to_owned()),
            Self::TaskLimit(limit) => {
                (self.to_string(), format!("have reached their limit of {limit} tasks (agent --max-tasks)"))
            }
            Self::BridgeFull => (
                self.to_string(),
                format!("have {MAX_BRIDGE_TASKS} tasks, too many for a bridge (use an overlay network)"),
            ),
            Self::Enough(most) => {
                (format!("has {most} of its tasks already"), format!("have {most} of its tasks already"))
            }
            Self::Constraint(constraint) => {
                (format!("does not match {constraint}"), format!("do not match {constraint}"))
            }
            Self::Data(data) => (format!("lacks {data}"), format!("lack {data}")),
            Self::Apart => (self.to_string(), "lack the services that it runs beside".to_owned()),
            Self::Processor { wanted, .. } => {
                let wanted = Cores(*wanted);
                (format!("lacks CPU ({wanted} wanted)"), format!("lack CPU ({wanted} wanted)"))
            }
            Self::Memory { wanted, .. } => {
                let wanted = Bytes(*wanted);
                (format!("lacks memory ({wanted} wanted)"), format!("lack memory ({wanted} wanted)"))
            }
            Self::Generic { kind, wanted, .. } => {
                (format!("lacks {kind} ({wanted} wanted)"), format!("lack {kind} ({wanted} wanted)"))
            }
            Self::Port(port) => (
                format!("has another task on its port {port}"),
                format!("have other tasks on their port {port}"),
            ),
        }
    }
}

/// Why a node takes no task at all.
pub(crate) fn unavailability(node: &Node) -> Option<Reason> {
    match node.status {
        NodeStatus::Ready => match node.availability {
            Availability::Active if node.description.disk_percent >= DISK_FULL => Some(Reason::DiskFull),
            Availability::Active => None,
            Availability::Pause => Some(Reason::Paused),
            Availability::Drain => Some(Reason::Drained),
        },
        NodeStatus::Unknown => Some(Reason::Unknown),
        NodeStatus::Down => Some(Reason::Down { message: node.status_message.clone() }),
    }
}

/// A node's bridge has 1,023 ports and 1,021 addresses. Some are left for containers that are no tasks.
pub(crate) const MAX_BRIDGE_TASKS: u32 = 1_000;
