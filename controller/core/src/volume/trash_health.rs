//! The finding for data that a full disk has taken from the trash.

use crate::finding::{Report, warning};
use crate::object::alert::Finding;

pub(crate) fn check(report: &mut Report<'_>) {
    let state = report.state;
    for (node, acts) in &state.protection().acts {
        let Some(node) = state.node(node).map(|node| &node.name) else { continue };

        for eviction in &acts.evictions {
            let volume = &eviction.volume;
            let finding = Finding {
                summary: format!(
                    "removed or replaced data of volume {volume} was deleted from the trash of node {node} early, because its disk was full; at most a backup has it now"
                ),
                command: format!("ctl system df --node {node}"),
                stack: eviction.stack.clone(),
                ..warning("trash", "volume", volume)
            };
            report.add_incident(finding, eviction.at);
        }
    }
}
