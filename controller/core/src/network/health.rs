//! Findings about what nodes have measured between each other, and what they could not set up.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{NodeHealth, PathFault, Report, warning};
use crate::object::Node;
use crate::object::alert::{Finding, Severity};
use crate::object::underlay::{Encryption, Settings};
use crate::recovery::hosts;
use crate::{generation, text};

pub(crate) fn check(report: &mut Report<'_>) {
    check_reports(report);
    let ready: Vec<&Node> = report.state.nodes().map(AsRef::as_ref).filter(|node| node.is_ready()).collect();
    let ready: Vec<&Node> =
        ready.into_iter().filter(|node| !node.description.data_address.is_empty()).collect();
    check_duplicates(report, &ready);
    let hosts: BTreeSet<&str> = ready.iter().map(|node| node.description.data_address.as_str()).collect();
    if hosts.len() > 1 {
        check_loopback(report, &ready);
        check_encryption(report, &ready);
    }
}

pub(crate) fn check_reports(report: &mut Report<'_>) {
    let state = report.state;
    let known =
        report.observed.nodes.iter().filter_map(|(id, health)| Some((state.node(id)?.as_ref(), health)));
    let reports: Vec<(&Node, &NodeHealth)> = known.filter(|(node, _)| node.is_ready()).collect();
    check_paths(report, &reports);
    for (Node { name, .. }, health) in &reports {
        for problem in &health.problems {
            report.add(about(name, "node-setup", format!("node {name}: {problem}")));
        }
        if let Some(error) = &health.dial_error {
            let summary = format!(
                "logs, exec and volume commands fail on node {name}: {error}; open that TCP port to the controllers"
            );
            report.add(about(name, "node-address", summary));
        }
    }
    let slow = names(reports.iter().filter(|(_, health)| health.is_userspace).map(|(node, _)| *node));
    if !slow.is_empty() {
        report.add(Finding {
            severity: Severity::Info,
            summary: format!("encrypted traffic is slow on {}: the kernel has no WireGuard; install one that has, or trust a private network", text::list(slow)),
            command: "ctl cluster update --trusted-network CIDR".to_owned(),
            ..warning("slow-network", "cluster", "")
        });
    }
}

fn about(node: &str, check: &str, summary: String) -> Finding {
    Finding { summary, command: format!("ctl node inspect {node}"), ..warning(check, "node", node) }
}

fn names<'a>(nodes: impl Iterator<Item = &'a Node>) -> BTreeSet<&'a str> {
    nodes.map(|node| node.name.as_str()).collect()
}

/// Each faulty path is named once, under the end that has more of them: one closed firewall makes one finding.
fn check_paths(report: &mut Report<'_>, reports: &[(&Node, &NodeHealth)]) {
    let state = report.state;
    let mut peers: BTreeMap<(PathFault, &str), BTreeSet<&str>> = BTreeMap::new();
    for (node, health) in reports {
        for (peer, fault) in health.faults.iter().filter_map(|(id, fault)| Some((state.node(id)?, *fault))) {
            let needs_relay = node.description.is_outbound_only && peer.description.is_outbound_only;
            // Restored controllers take a node for ready until it has had time to answer.
            let is_up = peer.is_ready() && !hosts::is_awaited(report.state, &peer.id);
            if is_up && !(needs_relay && matches!(fault, PathFault::Relayed(_))) {
                peers.entry((fault, &node.name)).or_default().insert(&peer.name);
                peers.entry((fault, &peer.name)).or_default().insert(&node.name);
            }
        }
    }
    let is_plain = Settings::of(state).encryption == Encryption::Off;
    for (&(fault, name), others) in &peers {
        let is_lesser = |other: &&str| {
            (peers.get(&(fault, *other)).map_or(0, BTreeSet::len), *other) < (others.len(), name)
        };
        let lesser: Vec<&str> = others.iter().copied().filter(is_lesser).collect();
        if !lesser.is_empty() {
            report.add(path_finding(name, &text::list(lesser), fault, is_plain));
        }
    }
}

fn path_finding(name: &str, others: &str, fault: PathFault, is_plain: bool) -> Finding {
    let open = |port: u32| format!("open {port}/udp between these hosts");
    let (severity, summary) = match fault {
        PathFault::Down(port) => {
            let behind_nat =
                if is_plain { "; behind NAT they need `ctl cluster update --encrypt`" } else { "" };
            (
                Severity::Critical,
                format!("tasks on node {name} cannot reach those on {others}: {}{behind_nat}", open(port)),
            )
        }
        PathFault::LosesLargePackets(port) => (
            Severity::Critical,
            format!(
                "large packets to {port}/udp are lost between node {name} and {others}: raise the MTU on the way, or let fragments pass"
            ),
        ),
        PathFault::NoDirectTunnel(port) => (
            Severity::Critical,
            format!(
                "encrypted networks do not work between node {name} and {others}, since they are never relayed: {}",
                open(port)
            ),
        ),
        PathFault::NotSwitched(port) => (
            Severity::Warning,
            format!("traffic between node {name} and {others} is not encrypted yet: {}", open(port)),
        ),
        PathFault::Relayed(port) => {
            (Severity::Info, format!("node {name} reaches {others} only through a relay: {}", open(port)))
        }
    };
    Finding { severity, ..about(name, "network-path", summary) }
}

fn check_duplicates(report: &mut Report<'_>, nodes: &[&Node]) {
    let mut seen: BTreeMap<(&str, Option<IpAddr>), &str> = BTreeMap::new();
    for Node { name, description, .. } in
        nodes.iter().filter(|node| report.observed.nodes.contains_key(&node.id))
    {
        let address = &description.address;
        if let Some(other) = seen.insert((address, description.public_address), name) {
            let summary = format!(
                "nodes {other} and {name} have the same address {address}: start one agent with another --advertise"
            );
            report.add(about(name, "node-address", summary));
        }
    }
}

fn check_loopback(report: &mut Report<'_>, nodes: &[&Node]) {
    for Node { name, description, .. } in nodes {
        if description.data_address.parse().is_ok_and(|address: IpAddr| address.is_loopback()) {
            let summary = format!(
                "other hosts cannot reach node {name} at {}: start its agent with another --listen or --advertise",
                description.address
            );
            report.add(about(name, "node-address", summary));
        }
    }
}

fn check_encryption(report: &mut Report<'_>, nodes: &[&Node]) {
    let outdated =
        names(nodes.iter().copied().filter(|node| node.description.agent_generation < generation::UNDERLAY));
    if Settings::of(report.state).encryption == Encryption::Off {
        report.add(Finding {
            severity: Severity::Info,
            summary: "traffic between nodes is not encrypted: hosts on its way can read and forge it"
                .to_owned(),
            command: "ctl cluster update --encrypt".to_owned(),
            ..warning("encryption", "cluster", "")
        });
    } else if !outdated.is_empty() {
        report.add(Finding {
            summary: format!(
                "traffic to and from {} is not encrypted: upgrade the agent there",
                text::list(outdated)
            ),
            command: "ctl node ls".to_owned(),
            ..warning("encryption", "cluster", "")
        });
    }
}
