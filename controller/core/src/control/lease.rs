//! Which nodes are alive, as far as the leader heard: kept in its memory only, never in the log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::control::outage::{self, Awaited};
use crate::control::{HEARTBEAT, SEARCH};
use crate::ids::NodeId;
use crate::object::NodeStatus;
use crate::reconcile::node_health::lease;
use crate::state::State;
use crate::time::Timestamp;

/// When the lease of each node ends.
#[derive(Debug, Default)]
pub(super) struct Leases {
    ends: BTreeMap<NodeId, Timestamp>,
    order: BTreeSet<(Timestamp, NodeId)>,
    heard: BTreeSet<NodeId>,
    /// Nodes that have not found this leader yet, of those that were up when it began.
    missing: BTreeSet<NodeId>,
    /// How many may still be missing once most are there.
    few: usize,
    /// When any node was heard of.
    last: Timestamp,
    awaited: Awaited,
    /// The version of the nodes that was last followed.
    followed: Option<u64>,
}

impl Leases {
    /// A new leader, or one that was away, gives every node that was up time to find it.
    pub(super) fn begin(&mut self, state: &State, now: Timestamp) {
        *self = Self { last: now, ..Self::default() };
        for node in state.nodes().filter(|node| node.is_ready()) {
            self.set(node.id, now.plus(SEARCH.max(lease(state))));
            self.missing.insert(node.id);
        }
        self.few = self.missing.len() / 2;
    }

    /// While hardly any node is there, the leader was cut off, or all hosts are being started. Once half of them have
    /// found it, something is wrong with the others, unless they keep arriving.
    fn found(&mut self, state: &State, id: NodeId, now: Timestamp) {
        if !self.missing.remove(&id) || self.missing.len() > self.few {
            return;
        }
        let end = now.plus(lease(state) * 2 / 3);
        for late in self.missing.clone() {
            self.set(late, end);
        }
    }

    /// A node was heard of. One that is not admitted gets no lease.
    pub(super) fn renew(&mut self, state: &State, id: NodeId, now: Timestamp) {
        if let Some(node) = state.node(&id) {
            self.last = now;
            self.found(state, id, now);
            self.set(id, now.plus(lease(state)));
            if node.status == NodeStatus::Down {
                self.heard.insert(id);
            }
        }
    }

    /// Adds time during which the leader could not listen.
    pub(super) fn extend(&mut self, by: Duration) {
        for (id, end) in self.ends.clone() {
            self.set(id, end.plus(by));
        }
    }

    /// Follows changes of the nodes. One that is up in the State, but has no lease yet, registered a moment ago.
    pub(super) fn follow(&mut self, state: &State, now: Timestamp) {
        if self.followed.replace(state.index.nodes_version) == Some(state.index.nodes_version) {
            return;
        }
        self.missing.retain(|id| state.node(id).is_some_and(|node| node.is_ready()));
        for node in state.nodes().filter(|node| node.is_ready()) {
            if !self.ends.contains_key(&node.id) {
                self.set(node.id, now.plus(lease(state)));
            }
        }
        self.awaited.follow(state, now);
    }

    /// Nodes that are to be given up: they are up in the State, or awaited, and their time is over. While nobody at all
    /// is heard of, the fault may be on this side: then all go down together, or none.
    pub(super) fn ended(&mut self, state: &State, now: Timestamp) -> Vec<NodeId> {
        let past: Vec<_> = self.order.range(..=(now, NodeId::MAX)).copied().collect();
        let mut ended = Vec::new();
        for (end, id) in past {
            if state.node(&id).is_some_and(|node| node.is_ready()) {
                ended.push(id);
            } else {
                self.order.remove(&(end, id));
                self.ends.remove(&id);
            }
        }
        if now.since(self.last) < 2 * HEARTBEAT.min(lease(state) / 3) {
            let batch = self.awaited.next_batch(state, now);
            ended.extend(batch.into_iter().filter(|id| !self.heard.contains(id)));
        } else if ended.len() < state.nodes().filter(|node| node.is_ready()).count() {
            ended.clear();
        }
        ended
    }

    /// Whether many nodes are silent. Heartbeats are not in step, so a lease that is about to end counts too.
    pub(super) fn is_outage(&self, state: &State, now: Timestamp) -> bool {
        let soon = now.plus(lease(state) / 3);
        outage::is_outage(state, |id| self.ends.get(id).is_some_and(|end| *end <= soon), now)
    }

    /// Nodes that were heard of lately and are down in the State.
    pub(super) fn heard(&mut self, state: &State, now: Timestamp) -> Vec<NodeId> {
        let ends = &self.ends;
        self.heard.retain(|id| {
            let alive = ends.get(id).is_some_and(|end| *end > now);
            alive && state.node(id).is_some_and(|node| node.status == NodeStatus::Down)
        });
        self.heard.iter().copied().collect()
    }

    fn set(&mut self, id: NodeId, end: Timestamp) {
        if let Some(known) = self.ends.insert(id, end) {
            self.order.remove(&(known, id));
        }
        self.order.insert((end, id));
    }
}
