//! The finding for nodes that are connected to another controller with this cluster's identity.
//!
//! The usual advice for silent nodes and a missing leader would then take apart the cluster that is in use, so it is left out.

use std::collections::BTreeSet;

use crate::finding::{Report, warning};
use crate::object::alert::{Finding, Severity};
use crate::recovery::hosts::{host_of, leave_command};
use crate::text;

pub(crate) fn check(report: &mut Report<'_>) {
    let Some(other) = &report.observed.other_copy else { return };
    let nodes = other.nodes.iter().filter_map(|id| report.state.node(id));
    let names = text::list(nodes.map(|node| node.name.as_str()).collect::<BTreeSet<_>>());
    let host = host_of(&other.address);

    let (summary, command) = if other.is_later {
        let summary = format!(
            "this is the old cluster: a copy that was restored from its backup runs at {host}, and has these nodes: {names}. \
             Change nothing here. To end the old one and keep its volumes, run this, and then add that host to the copy"
        );
        (summary, leave_command(&other.own_address))
    } else if report.observed.is_leaderless {
        let summary = format!(
            "the cluster goes on without this controller: the one at {host} has these nodes: {names}. Check the network \
             to it. If it no longer lists this controller, run `ctl cluster leave --force` here, and add this host again"
        );
        (summary, format!("ctl controller ls   # on {host}"))
    } else {
        let summary = format!(
            "the cluster has split in two, as after --force-new-cluster on two hosts: the controller at {host} has these \
             nodes: {names}. Replace none of them. Compare the two, and end the one that you do not use, with `ctl cluster \
             leave --force` on its manager"
        );
        (summary, format!("ctl service ls   # here, and on {host}"))
    };

    report.add(Finding { severity: Severity::Critical, summary, command, ..warning("split", "cluster", "") });
}
