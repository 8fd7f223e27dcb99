//! Nodes whose lease ended go down, nodes that are heard of again come up, and tasks of a node that stays down
//! for a day are given up.

use std::time::Duration;

use crate::command::Change;

use crate::ids::NodeId;
use crate::object::cluster::LEASE;
use crate::object::{Cluster, NodeStatus};
use crate::state::State;
use crate::time::Timestamp;

/// After this long down, what ran on a node counts as gone.
pub const ORPHAN_AFTER: Duration = Duration::from_secs(24 * 3600);

/// It is stored, and shown for as long as the node is down, so it names no duration.
const SILENT: &str = "it sends no heartbeat";

/// What follows from the leases: `ended` nodes have not been heard of in time, `heard` ones have. In an outage,
/// nodes that go down keep their tasks.
#[must_use]
pub fn plan(state: &State, ended: &[NodeId], heard: &[NodeId], is_outage: bool) -> Vec<Change> {
    let to = |node, status, message: &str| Change::Node { node, status, message: message.to_owned() };
    let mut changes = Vec::new();
    for id in ended {
        match state.node(id).map(|node| node.status) {
            Some(NodeStatus::Ready) if is_outage => {
                let message = format!("{SILENT}, like many other nodes");
                changes.push(Change::Outage { node: *id, message });
            }
            Some(NodeStatus::Ready) => changes.push(to(*id, NodeStatus::Down, SILENT)),
            // From now on it is down alone, which ends the wait for its tasks.
            Some(NodeStatus::Down) => {
                changes.push(to(*id, NodeStatus::Unknown, ""));
                changes.push(to(*id, NodeStatus::Down, "did not reconnect with the other nodes"));
            }
            _ => {}
        }
    }
    // A node that was admitted and never registered has no description yet: nothing can be placed there.
    let up = heard.iter().filter(|id| state.node(id).is_some_and(|node| node.status == NodeStatus::Down));
    changes.extend(up.map(|id| to(*id, NodeStatus::Ready, "")));
    changes
}

/// When the tasks of a node are given up, if it is down.
#[must_use]
pub fn orphans_due(state: &State, node: &NodeId) -> Option<Timestamp> {
    let node = state.node(node).filter(|node| node.status == NodeStatus::Down)?;
    Some(node.status_since.plus(ORPHAN_AFTER))
}

/// Gives up what is unfinished on a node.
#[must_use]
pub fn orphan(state: &State, node: &NodeId) -> Vec<Change> {
    let unfinished = state.tasks_on_node(node).filter(|task| !task.state.is_finished());
    unfinished.map(|task| Change::Orphan { task: task.id }).collect()
}

/// How long nodes of this cluster are waited for.
pub(crate) fn lease(state: &State) -> Duration {
    state.cluster().map_or(LEASE, Cluster::lease)
}
