//! What the checks of `ctl status` read, and how they report. Each feature has its checks in its own `health.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::ids::{NodeId, ServiceId};
use crate::object::alert::{Finding, Severity};
use crate::object::underlay::Encryption;
use crate::recovery::other_copy::OtherCopy;
use crate::state::State;
use crate::text::both_ends;
use crate::time::Timestamp;

/// All checks. Causes come before their effects, and findings of equal severity are listed in this order.
pub const CHECKS: [&str; 47] = [
    "split",
    "no-leader",
    "recovery",
    "many-nodes-down",
    "node-down",
    "controller-down",
    "clock",
    "node-clone",
    "node-address",
    "network-path",
    "node-setup",
    "volume-lost",
    "two-histories",
    "disk",
    "trash",
    "node-memory",
    "node-cpu",
    "git-source",
    "git-run",
    "deploy-failed",
    "variables",
    "out-of-memory",
    "crash-loop",
    "replicas",
    "health-check",
    "exited",
    "autoscale",
    "canary",
    "job-failed",
    "job-overdue",
    "colocation",
    "fixed-address",
    "certificate",
    "http-errors",
    "volume-copy",
    "failover",
    "backup",
    "no-backup",
    "other-cluster",
    "backup-start",
    "left-data",
    "image-copy",
    "follow",
    "isolation",
    "encryption",
    "slow-network",
    "alert-delivery",
];

/// What a controller has observed beyond the State.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// It knows no leader.
    pub is_leaderless: bool,
    /// The numbers of the controllers that the leader does not hear from.
    pub unreachable_controllers: BTreeSet<u64>,
    /// Of the last minute, by host and path.
    pub traffic: BTreeMap<String, Traffic>,
    /// How full volumes with a size are, in percent, by name.
    pub volume_percent: BTreeMap<String, f64>,
    /// How much of each node's memory was in use over the last minute, in percent, by name.
    pub memory_percent: BTreeMap<String, f64>,
    /// The mean of each node's busy cores over the last 15 minutes, by name.
    pub busy_cores: BTreeMap<String, f64>,
    /// See [`crate::steering::Steering::problems`].
    pub autoscale_problems: BTreeMap<ServiceId, String>,
    /// Why services cannot follow their tags.
    pub follow_problems: BTreeMap<ServiceId, String>,
    /// What does not work between followed stacks and their forges, by stack.
    pub git_problems: BTreeMap<String, Vec<String>>,
    /// Why the cluster's state was not saved after its last change.
    pub state_backup_error: Option<String>,
    /// Why the last request to a receiver failed, by its name.
    pub receiver_errors: BTreeMap<String, String>,
    /// Of the nodes that have a session.
    pub nodes: BTreeMap<NodeId, NodeHealth>,
    /// The addresses of the hosts that were refused because they have a copy of a node's disk.
    pub clones: BTreeMap<NodeId, BTreeSet<String>>,
    /// Nodes without a session here have one with another controller.
    pub other_copy: Option<OtherCopy>,
}

/// The requests to a route.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    /// All of them.
    pub requests: f64,
    /// Those that got a 5xx.
    pub errors: f64,
}

pub(crate) struct Report<'a> {
    pub(crate) state: &'a State,
    pub(crate) observed: &'a Observed,
    pub(crate) now: Timestamp,
    pub(crate) findings: Vec<Finding>,
    /// The names of the services that lack replicas because a node is down.
    pub(crate) stranded: BTreeMap<NodeId, BTreeSet<&'a str>>,
}

impl Report<'_> {
    pub(crate) fn add(&mut self, finding: Finding) {
        self.findings.push(Finding { summary: both_ends(&finding.summary), ..finding });
    }

    /// Adds something that happened once and is over: a warning for an hour, and still listed the next morning.
    pub(crate) fn add_incident(&mut self, finding: Finding, at: Timestamp) {
        const HOUR: Duration = Duration::from_secs(3600);
        let age = self.now.since(at);
        if age < 24 * HOUR {
            let severity = if age <= HOUR { Severity::Warning } else { Severity::Info };
            self.add(Finding { severity, since: Some(at), ..finding });
        }
    }
}

pub(crate) fn warning(check: &str, object_type: &str, object: &str) -> Finding {
    debug_assert!(CHECKS.contains(&check), "{check} is not listed");
    Finding {
        check: check.to_owned(),
        severity: Severity::Warning,
        object_type: object_type.to_owned(),
        object: object.to_owned(),
        ..Finding::default()
    }
}

pub(crate) fn critical_if(is_critical: bool) -> Severity {
    if is_critical { Severity::Critical } else { Severity::Warning }
}

/// What is wrong with the path from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PathFault {
    /// Nothing arrives at this UDP port.
    Down(u32),
    /// Only small packets do.
    LosesLargePackets(u32),
    /// Their encrypted networks lack this port.
    NoDirectTunnel(u32),
    /// It stays plain until this port works.
    NotSwitched(u32),
    /// It goes through a relay, because this port does not work.
    Relayed(u32),
}

/// What the leader has heard from a node, and seen of it, in its current session.
#[derive(Clone, Debug, Default)]
pub struct NodeHealth {
    /// The setting that it follows.
    pub encryption: Encryption,
    /// By the node at the other end.
    pub faults: BTreeMap<NodeId, PathFault>,
    /// What its agent could not set up.
    pub problems: Vec<String>,
    /// Its kernel has no WireGuard.
    pub is_userspace: bool,
    /// Why the leader cannot call its agent.
    pub dial_error: Option<String>,
}
