//! Which nodes are alive, as far as the leader heard: kept in its memory only, never in the log.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::{
    control::{HEARTBEAT, LEASE, SEARCH},
    ids::NodeId,
    object::{Cluster, NodeStatus},
    state::State,
    time::Timestamp,
};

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
}

/// How long nodes of this cluster are waited for.
pub(crate) fn lease(state: &State) -> Duration {
    state.cluster().map_or(LEASE, Cluster::lease)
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
    /// found it, something is wrong with the others.
    fn found(&mut self, state: &State, id: NodeId, now: Timestamp) {
        if !self.missing.remove(&id) || self.missing.len() > self.few {
            return;
        }
        let end = now.plus(lease(state) * 2 / 3);
        for late in std::mem::take(&mut self.missing) {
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

    /// A node that the State says is up, but that has no lease yet, registered a moment ago. If it is the first one after
    /// all were down, the others are waited for.
    pub(super) fn adopt(&mut self, state: &State, id: NodeId, now: Timestamp) {
        if !state.node(&id).is_some_and(|node| node.is_ready()) {
            return;
        }
        if !self.ends.contains_key(&id) {
            self.set(id, now.plus(lease(state)));
        }
        let up_since = state.up_since();
        for node in state.nodes().filter(|node| node.is_awaited(up_since)) {
            if !self.ends.contains_key(&node.id) {
                self.set(node.id, now.plus(SEARCH));
            }
        }
    }

    /// Nodes that are to be given up: they are up in the State, or awaited, and their time is over. While nobody at all
    /// is heard of, the fault may be on this side: then all are given up together, or none.
    pub(super) fn ended(&mut self, state: &State, now: Timestamp) -> Vec<NodeId> {
        let past: Vec<_> = self.order.range(..=(now, NodeId::MAX)).copied().collect();
        if past.is_empty() {
            return Vec::new();
        }
        let up_since = state.up_since();
        let mut ended = Vec::new();
        let mut silent = 0;
        for (end, id) in past {
            match state.node(&id) {
                Some(node) if node.is_ready() => {
                    silent += 1;
                    ended.push(id);
                }
                Some(node) if up_since.is_some() && node.is_awaited(up_since) => ended.push(id),
                _ => {
                    self.order.remove(&(end, id));
                    self.ends.remove(&id);
                }
            }
        }
        let is_silent = now.since(self.last) >= 2 * HEARTBEAT.min(lease(state) / 3);
        if is_silent && silent < state.nodes().filter(|node| node.is_ready()).count() {
            return Vec::new();
        }
        ended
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
