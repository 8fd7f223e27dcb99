//! Findings about nodes and controllers.

use std::collections::BTreeSet;

use crate::finding::{Report, critical_if, warning};
use crate::object::alert::{Finding, Severity};
use crate::object::{Availability, DISK_FULL, Node, NodeStatus};
use crate::text;

const DISK_WARNING_PERCENT: u8 = 85;
const DISK_CRITICAL_PERCENT: u8 = 95;
const MEMORY_WARNING_PERCENT: f64 = 90.0;
const MEMORY_CRITICAL_PERCENT: f64 = 97.0;
const CPU_WARNING_PERCENT: f64 = 90.0;

pub(crate) fn check(report: &mut Report<'_>) {
    let state = report.state;
    if report.observed.is_leaderless {
        let leased = state.cluster_volumes().filter(|volume| volume.options.failover.is_some());
        let stopped: BTreeSet<String> =
            leased.flat_map(|volume| crate::volume::cluster::services_with(state, &volume.name)).collect();
        let tasks = match stopped.is_empty() {
            true => "tasks keep running".to_owned(),
            false => format!(
                "the end of a volume's lease stops {}; other tasks keep running",
                text::list(stopped.iter().map(String::as_str))
            ),
        };
        let advice = if report.observed.other_copy.is_none() && state.nodes().any(|node| node.promoted) {
            "; start the other managers, or if they are lost for good, run `ctl cluster init --force-new-cluster` on one that is left"
        } else {
            ""
        };
        report.add(Finding {
            severity: Severity::Critical,
            summary: format!(
                "the controllers have no leader: {tasks}, but nothing is changed or healed{advice}"
            ),
            command: "ctl controller ls --stale".to_owned(),
            ..warning("no-leader", "cluster", "")
        });
    }
    check_outage(report);
    check_clones(report);
    for node in state.nodes() {
        match node.status {
            NodeStatus::Down => add_down(report, node),
            NodeStatus::Ready => {
                check_disk(report, node);
                check_load(report, node);
            }
            NodeStatus::Unknown => {}
        }
    }
    for controller in
        report.observed.unreachable_controllers.iter().filter_map(|number| state.controller(*number))
    {
        report.add(Finding {
            summary: format!(
                "controller {} at {} does not answer the leader",
                controller.name, controller.address
            ),
            command: "ctl controller ls".to_owned(),
            is_symptom: state.nodes().any(|node| node.status == NodeStatus::Down && node.hosts(controller)),
            ..warning("controller-down", "controller", &controller.name)
        });
    }
}

fn check_outage(report: &mut Report<'_>) {
    let state = report.state;
    let awaited = || state.nodes().filter(|node| node.is_in_outage);
    let Some(since) = awaited().map(|node| node.status_since).min() else { return };
    let names = text::list(awaited().map(|node| node.name.as_str()).collect::<BTreeSet<_>>());
    let what = if awaited().count() == 1 {
        "a node fell silent together with others or with the controllers"
    } else {
        "many nodes fell silent together"
    };

    report.add(Finding {
        severity: Severity::Critical,
        summary: format!(
            "{what}: check the network and the controllers' load. Tasks may still run, and are rescheduled only slowly, \
             after a minute: those of {names}"
        ),
        command: "ctl node ls".to_owned(),
        since: Some(since),
        ..warning("many-nodes-down", "cluster", "")
    });
}

fn check_clones(report: &mut Report<'_>) {
    for (id, addresses) in &report.observed.clones {
        let Some(node) = report.state.node(id) else { continue };
        let name = &node.name;
        let clones = text::list(addresses.iter().map(String::as_str));

        report.add(Finding {
            summary: format!(
                "the host at {clones} has a copy of the disk of node {name}, which is at {}: the copy is refused, and runs \
                 no tasks. Switch it off, or take it out of the cluster. If it is the original, it may have newer data: \
                 add it again afterwards, and the status offers that",
                node.description.address
            ),
            command: format!("ctl cluster leave   # on {clones}"),
            ..warning("node-clone", "node", name)
        });
    }
}

fn add_down(report: &mut Report<'_>, node: &Node) {
    let name = &node.name;
    let stranded = report.stranded.get(&node.id);
    let mut summary = format!("node {name} is down: {}", node.status_message);
    if let Some(services) = stranded {
        summary += &format!("; replicas of {} wait for it", text::list(services.iter().copied()));
    }
    let has_data = report.state.cluster_volumes().any(|volume| {
        volume.node() == Some(node.id) || volume.copies.get(&node.id).is_some_and(|copy| copy.is_wanted)
    });

    // The old side of a split must not replace hosts, since those may be the other side's by now.
    let mut command = "ctl node ls".to_owned();
    if report
        .observed
        .other_copy
        .as_ref()
        .is_none_or(|other| !other.is_later && !other.nodes.contains(&node.id))
    {
        summary += "; start its host or its agent again, or if the host is lost for good, replace it";
        command = crate::recovery::hosts::replace_command(node);
    }

    let severity = match node.availability {
        Availability::Drain if stranded.is_none() && (node.is_manager || has_data) => Severity::Warning,
        Availability::Drain if stranded.is_none() => Severity::Info,
        _ => Severity::Critical,
    };
    report.add(Finding {
        severity,
        summary,
        command,
        since: Some(node.status_since),
        ..warning("node-down", "node", name)
    });
}

fn check_disk(report: &mut Report<'_>, node: &Node) {
    let name = &node.name;
    let percent = node.description.disk_percent;
    let summary = match percent {
        ..DISK_WARNING_PERCENT => return,
        DISK_FULL => format!("the disk of node {name} is full: it gets no more tasks"),
        _ => format!("the disk of node {name} is {percent} % full"),
    };
    report.add(Finding {
        severity: critical_if(percent >= DISK_CRITICAL_PERCENT),
        summary,
        command: format!("ctl system df --node {name}"),
        ..warning("disk", "node", name)
    });
}

fn check_load(report: &mut Report<'_>, node: &Node) {
    let name = &node.name;
    let finding = |check, summary| Finding {
        summary,
        command: format!("ctl stats --node {name}"),
        ..warning(check, "node", name)
    };
    if let Some(&percent) = report.observed.memory_percent.get(name)
        && percent >= MEMORY_WARNING_PERCENT
    {
        report.add(Finding {
            severity: critical_if(percent >= MEMORY_CRITICAL_PERCENT),
            ..finding("node-memory", format!("node {name} uses {percent:.0} % of its memory"))
        });
    }
    let cores = node.description.capacity.nano_cpus as f64 / 1e9;
    let busy = report.observed.busy_cores.get(name).filter(|_| cores > 0.0);
    let percent = busy.map_or(0.0, |busy| (100.0 * busy / cores).min(100.0));
    if percent >= CPU_WARNING_PERCENT {
        report.add(finding(
            "node-cpu",
            format!("node {name} used {percent:.0} % of its CPU in the last 15 minutes"),
        ));
    }
}
