//! What is wrong with a cluster, and which command helps. This one function feeds `ctl status`, the dashboards and alerts.

mod services;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::finding::{CHECKS, NodeHealth, Observed, Report, warning};
use crate::ids::NodeId;
use crate::membership::health;
use crate::object::alert::{Finding, Severity};
use crate::state::State;
use crate::time::Timestamp;

pub use self::services::Replicas;

/// All findings, the worst first.
#[must_use]
pub fn findings(state: &State, observed: &Observed, now: Timestamp) -> Vec<Finding> {
    let mut report = Report { state, observed, now, findings: Vec::new(), stranded: BTreeMap::new() };
    services::check(&mut report);
    health::check(&mut report);
    crate::clocks::check(&mut report);
    crate::network::health::check(&mut report);
    crate::routes::health::check(&mut report);
    crate::lost_hosts::split::check(&mut report);
    crate::lost_hosts::health::check(&mut report);
    crate::volume::health::check(&mut report);
    crate::volume::protection::health::check(&mut report);
    crate::volume::trash_health::check(&mut report);
    crate::volume::left_health::check(&mut report);
    crate::start_check::health::check(&mut report);
    crate::image::health::check(&mut report);
    crate::git::health::check(&mut report);
    crate::variables::check(&mut report);
    for (name, error) in &observed.receiver_errors {
        report.add(Finding {
            summary: format!("receiver {name} cannot be reached: {error}"),
            command: format!("ctl alert test {name}"),
            ..warning("alert-delivery", "receiver", name)
        });
    }
    let mut findings = report.findings;
    for finding in findings.iter_mut().filter(|finding| finding.stack.is_empty()) {
        stack_of(state, &finding.object_type, &finding.object)
            .unwrap_or_default()
            .clone_into(&mut finding.stack);
    }
    // A broken pull request wakes nobody.
    for finding in findings.iter_mut().filter(|finding| state.is_preview(&finding.stack)) {
        finding.severity = Severity::Info;
    }
    findings.sort_by_cached_key(|finding| {
        let rank = CHECKS.iter().position(|check| *check == finding.check);
        (Reverse(finding.severity), rank, finding.object.clone())
    });
    findings
}

/// The stack of an object that findings and events name. A route that several stacks share has none.
pub(crate) fn stack_of<'a>(state: &'a State, object_type: &str, name: &'a str) -> Option<&'a str> {
    match object_type {
        "stack" => Some(name),
        "service" => state.service_by_name(name)?.stack(),
        "volume" => Some(crate::volume::cluster::owner::stack_of(state.volume(name)?)),
        "route" => {
            let routes = state.routes().filter(|(_, route)| route.host == name || route.address() == name);
            let mut stacks = routes.map(|(service, _)| service.stack());
            let first = stacks.next()?;
            first.filter(|_| stacks.all(|other| other == first))
        }
        _ => None,
    }
}

/// What follows from one node's own report.
#[must_use]
pub fn findings_of_node(state: &State, node: NodeId, health: NodeHealth, now: Timestamp) -> Vec<Finding> {
    let observed = Observed { nodes: [(node, health)].into(), ..Observed::default() };
    let mut report =
        Report { state, observed: &observed, now, findings: Vec::new(), stranded: BTreeMap::new() };
    crate::network::health::check_reports(&mut report);
    report.findings
}
