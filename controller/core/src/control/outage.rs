//! Many nodes that fall silent together. The cause is more likely the network, the controllers or overload than so many
//! broken hosts, and their tasks probably still run. Starting all of them again would overload the remaining nodes too.
//! So such nodes are awaited for a minute, and then given up a few at a time.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::control::SEARCH;
use crate::ids::NodeId;
use crate::object::{Availability, NodeStatus};
use crate::reconcile::node_health::lease;
use crate::state::State;
use crate::time::Timestamp;

/// The first generation of controllers that records outages.
const GENERATION: u32 = 10;
/// The time between two batches of awaited nodes that are given up.
const BATCH_INTERVAL: Duration = Duration::from_secs(10);
/// The size of a batch, in percent of the nodes that are up; at least one node.
const BATCH_PERCENT: usize = 5;

/// Whether at least two nodes, and more than a third of all, are silent or have just gone down. Drained nodes do not count:
/// they are switched off on purpose.
pub(super) fn is_outage(state: &State, is_overdue: impl Fn(&NodeId) -> bool, now: Timestamp) -> bool {
    let recently = now.minus(2 * lease(state))..=now;
    let mut silent = 0;
    let mut heard = 0;
    for node in state.nodes().filter(|node| node.availability != Availability::Drain) {
        match node.status {
            NodeStatus::Ready if !is_overdue(&node.id) => heard += 1,
            NodeStatus::Ready => silent += 1,
            NodeStatus::Down if node.is_in_outage || recently.contains(&node.status_since) => silent += 1,
            NodeStatus::Down | NodeStatus::Unknown => {}
        }
    }
    silent >= 2 && 3 * silent > silent + heard && state.behind(GENERATION).is_none()
}

/// The nodes that are down and still keep their tasks.
#[derive(Debug, Default)]
pub(super) struct Awaited {
    deadlines: BTreeMap<NodeId, Timestamp>,
    next_batch_at: Timestamp,
}

impl Awaited {
    /// Follows a change of the nodes. No deadline runs while all are down.
    pub(super) fn follow(&mut self, state: &State, now: Timestamp) {
        let up_since = state.up_since();
        let awaited = state.nodes().filter(|node| up_since.is_some() && node.is_awaited(up_since));
        let deadline = |id| self.deadlines.get(id).copied().unwrap_or(now.plus(SEARCH));
        self.deadlines = awaited.map(|node| (node.id, deadline(&node.id))).collect();
    }

    /// The nodes to give up now. Those without tasks take no place in a batch.
    pub(super) fn next_batch(&mut self, state: &State, now: Timestamp) -> Vec<NodeId> {
        if now < self.next_batch_at {
            return Vec::new();
        }
        let due = self.deadlines.iter().filter(|(_, deadline)| **deadline <= now).map(|(id, _)| *id);
        let (with_tasks, mut batch): (Vec<_>, Vec<_>) =
            due.partition(|id| state.tasks_on_node(id).any(|task| task.is_wanted()));
        if !with_tasks.is_empty() {
            let up = state.nodes().filter(|node| node.is_ready()).count();
            batch.extend(with_tasks.into_iter().take((up * BATCH_PERCENT / 100).max(1)));
            self.next_batch_at = now.plus(BATCH_INTERVAL);
        }
        batch
    }
}
