//! What is wrong with a cluster, and which command helps. This one function feeds `ctl status`, the dashboards and alerts.

mod hosts;
mod images;
mod network;
mod protection;
mod routes;
mod services;
mod volumes;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

pub use self::services::Replicas;
use crate::{
    ids::{NodeId, ServiceId},
    object::alert::{Finding, Severity},
    state::State,
    text::one_line,
    time::Timestamp,
    underlay::NodeHealth,
};

/// All checks. Causes come before their effects, and findings of equal severity are listed in this order.
pub const CHECKS: [&str; 31] = [
    "no-leader",
    "recovery",
    "many-nodes-down",
    "node-down",
    "controller-down",
    "node-address",
    "network-path",
    "node-setup",
    "volume-lost",
    "disk",
    "deploy-failed",
    "out-of-memory",
    "crash-loop",
    "replicas",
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
    "image-copy",
    "follow",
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
    /// See [`crate::steering::Steering::problems`].
    pub autoscale_problems: BTreeMap<ServiceId, String>,
    /// Why services cannot follow their tags.
    pub follow_problems: BTreeMap<ServiceId, String>,
    /// Why the last request to a receiver failed, by its name.
    pub receiver_errors: BTreeMap<String, String>,
    /// Of the nodes that have a session.
    pub nodes: BTreeMap<NodeId, NodeHealth>,
}

/// The requests to a route.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    /// All of them.
    pub requests: f64,
    /// Those that got a 5xx.
    pub errors: f64,
}

/// All findings, the worst first.
#[must_use]
pub fn findings(state: &State, observed: &Observed, now: Timestamp) -> Vec<Finding> {
    let mut report = Report { state, observed, now, findings: Vec::new(), stranded: BTreeMap::new() };
    services::check(&mut report);
    hosts::check(&mut report);
    network::check(&mut report);
    routes::check(&mut report);
    volumes::check(&mut report);
    protection::check(&mut report);
    images::check(&mut report);
    for (name, error) in &observed.receiver_errors {
        report.add(Finding {
            summary: format!("receiver {name} cannot be reached: {error}"),
            command: format!("ctl alert test {name}"),
            ..warning("alert-delivery", "receiver", name)
        });
    }
    let mut findings = report.findings;
    findings.sort_by_cached_key(|finding| {
        let rank = CHECKS.iter().position(|check| *check == finding.check);
        (Reverse(finding.severity), rank, finding.object.clone())
    });
    findings
}

/// What follows from one node's own report.
#[must_use]
pub fn findings_of_node(state: &State, node: NodeId, health: NodeHealth, now: Timestamp) -> Vec<Finding> {
    let observed = Observed { nodes: [(node, health)].into(), ..Observed::default() };
    let mut report =
        Report { state, observed: &observed, now, findings: Vec::new(), stranded: BTreeMap::new() };
    network::check_reports(&mut report);
    report.findings
}

struct Report<'a> {
    state: &'a State,
    observed: &'a Observed,
    now: Timestamp,
    findings: Vec<Finding>,
    /// The names of the services that lack replicas because a node is down.
    stranded: BTreeMap<NodeId, BTreeSet<&'a str>>,
}

impl Report<'_> {
    fn add(&mut self, finding: Finding) {
        self.findings.push(Finding { summary: one_line(&finding.summary), ..finding });
    }

    /// Adds something that happened once and is over: a warning for an hour, and still listed the next morning.
    fn add_incident(&mut self, finding: Finding, at: Timestamp) {
        const HOUR: Duration = Duration::from_secs(3600);
        let age = self.now.since(at);
        if age < 24 * HOUR {
            let severity = if age <= HOUR { Severity::Warning } else { Severity::Info };
            self.add(Finding { severity, since: Some(at), ..finding });
        }
    }
}

fn warning(check: &str, object_type: &str, object: &str) -> Finding {
    debug_assert!(CHECKS.contains(&check), "{check} is not listed");
    Finding {
        check: check.to_owned(),
        severity: Severity::Warning,
        object_type: object_type.to_owned(),
        object: object.to_owned(),
        ..Finding::default()
    }
}

fn critical_if(is_critical: bool) -> Severity {
    if is_critical { Severity::Critical } else { Severity::Warning }
}
