//! The filters a node has to pass, in a fixed order, and their words.

use std::{collections::BTreeMap, fmt};

use crate::{
    object::{Availability, DISK_FULL, Node, NodeStatus},
    resources::{Bytes, Cores, generic},
    schedule::problem::{Need, Problem, Row},
    spec::{Constraint, PublishedPort},
};

/// A node's bridge has 1,023 ports and 1,021 addresses. Some are left for containers that are no tasks.
const MAX_BRIDGE_TASKS: u32 = 1_000;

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
    Lacks(super::Ability),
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
    fn phrases(&self) -> (String, String) {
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

/// The first filter that refuses a node.
pub(super) fn first_reason(row: &Row<'_>, need: &Need) -> Option<Reason> {
    unavailability(row.node).or_else(|| unsuitability(row, need))
}

/// Whether a node would take a task if it were not drained.
pub(super) fn fits_while_drained(row: &Row<'_>, need: &Need) -> bool {
    row.node.description.disk_percent < DISK_FULL && unsuitability(row, need).is_none()
}

/// Why a node that takes tasks does not take this one.
fn unsuitability(row: &Row<'_>, need: &Need) -> Option<Reason> {
    mismatch(row.node, need)
        .or(need.beside.filter(|node| *node != row.node.id).map(|_| Reason::Apart))
        .or_else(|| processor(row, need))
        .or_else(|| memory(row, need))
        .or_else(|| units(row, need))
        .or_else(|| port(row, need))
        .or_else(|| enough(row, need))
        .or_else(|| task_limit(row, need))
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

/// Why a node is not the right one, however much room it has.
pub(super) fn mismatch(node: &Node, need: &Need) -> Option<Reason> {
    let excluding = need.constraints.iter().find(|constraint| !constraint.allows(node));
    let lacking = || need.volumes.iter().find(|volume| !volume.allows(&node.id));
    excluding.cloned().map(Reason::Constraint).or_else(|| Some(Reason::Data(lacking()?.title()))).or_else(
        || {
            // A task whose data is here already runs, if only without its backups or copies.
            let matters =
                |ability: &super::Ability| *ability == super::Ability::Btrfs || need.volumes.is_empty();
            need.abilities
                .iter()
                .copied()
                .filter(matters)
                .find(|ability| ability.is_missing_on(node))
                .map(Reason::Lacks)
        },
    )
}

fn processor(row: &Row<'_>, need: &Need) -> Option<Reason> {
    let wanted = need.reserved.nano_cpus;
    let free = row.free.nano_cpus;
    (wanted > free).then_some(Reason::Processor { wanted, free })
}

fn memory(row: &Row<'_>, need: &Need) -> Option<Reason> {
    let wanted = need.reserved.memory_bytes;
    let free = row.free.memory_bytes;
    (wanted > free).then_some(Reason::Memory { wanted, free })
}

/// Which generic resource a node has too little of.
pub(super) fn units(row: &Row<'_>, need: &Need) -> Option<Reason> {
    let left = need
        .generic
        .keys()
        .map(|key| (key, generic::total(&need.generic, key), generic::count(&row.generic, key)));
    let (kind, wanted, free) = left.into_iter().find(|(_, wanted, free)| wanted > free)?;
    Some(Reason::Generic { kind: kind.clone(), wanted, free })
}

fn port(row: &Row<'_>, need: &Need) -> Option<Reason> {
    let taken = |port: &&PublishedPort| row.ports.iter().any(|held| held.overlaps(port));
    need.ports.iter().find(taken).copied().map(Reason::Port)
}

/// Which limit on the number of its tasks a node has reached.
pub(super) fn task_limit(row: &Row<'_>, need: &Need) -> Option<Reason> {
    let limit = row.node.max_tasks();
    if row.tasks >= limit {
        return Some(Reason::TaskLimit(limit));
    }
    let is_on_bridge = need.uses_default_network && row.node.addresses.is_empty();
    (is_on_bridge && row.tasks >= MAX_BRIDGE_TASKS).then_some(Reason::BridgeFull)
}

fn enough(row: &Row<'_>, need: &Need) -> Option<Reason> {
    let most = need.max_per_node;
    (most != 0 && row.service_tasks >= most).then_some(Reason::Enough(most))
}

/// What all nodes say together, most frequent first. Free amounts are left out: they change with every task
/// that ends, and a message that changes has to be written.
pub(super) fn summary(problem: &Problem<'_>, need: &Need) -> String {
    let total = problem.rows.len();
    if total == 0 {
        return "no suitable node: the cluster has no nodes".into();
    }
    let mut counts: BTreeMap<(String, String), usize> = BTreeMap::new();
    for reason in problem.rows.iter().filter_map(|row| first_reason(row, need)) {
        *counts.entry(reason.phrases()).or_default() += 1;
    }
    let mut parts: Vec<_> = counts.into_iter().collect();
    parts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let part = |((one, many), count): ((String, String), usize)| {
        format!("{count} of {total} nodes {}", if count == 1 { one } else { many })
    };
    format!("no suitable node: {}", parts.into_iter().map(part).collect::<Vec<_>>().join("; "))
}
