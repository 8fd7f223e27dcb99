//! Reports under way: gathered until the State shows them, proposed together, one entry at a time.
//!
//! While one batch is on its way to the log, everything that arrives waits and becomes the next: the busier
//! the cluster, the larger the batches.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    command::{Command, NodeReport, TaskStatus},
    control::{BUDGET, TIMEOUT},
    ids::{NodeId, TaskId},
    state::State,
    time::Timestamp,
};

/// What agents said and the State does not show yet. Holds at most one status per task that exists.
#[derive(Debug, Default)]
pub(super) struct Reports {
    waiting: BTreeMap<TaskId, (NodeId, TaskStatus)>,
    proposed: BTreeMap<TaskId, (NodeId, TaskStatus)>,
    again_at: Timestamp,
}

impl Reports {
    /// Takes a report in. Statuses that are old news, or of tasks of other nodes, are dropped here.
    pub(super) fn take(&mut self, state: &State, node: NodeId, statuses: Vec<TaskStatus>) {
        let records_volumes = state.records_volumes();
        for mut status in statuses.into_iter().map(TaskStatus::bounded) {
            if !records_volumes {
                status.slot_volumes.clear();
            }
            if !state.records_route_ports() {
                status.route_ports = crate::RoutePorts::default();
            }
            if !state.records(crate::generation::VARIABLES) {
                status.missing_check_program.clear();
                status.was_signalled = false;
            }
            // A port that closes and opens again is as in the State, but the status that says "closed" is under way.
            let pending = self.waiting.get(&status.task).or_else(|| self.proposed.get(&status.task));
            let corrects = pending.is_some_and(|(from, known)| *from == node && known.state == status.state);
            if !corrects && !is_news(state, node, &status) {
                continue;
            }
            let newer = |known: &(NodeId, TaskStatus)| known.1.state > status.state;
            if !self.waiting.get(&status.task).is_some_and(newer) {
                self.waiting.insert(status.task, (node, status));
            }
        }
    }

    /// The next batch, unless there is nothing to say or one is under way.
    pub(super) fn flush(&mut self, state: &State, now: Timestamp) -> Option<Command> {
        while self
            .proposed
            .first_key_value()
            .is_some_and(|(_, (node, status))| !is_news(state, *node, status))
        {
            self.proposed.pop_first();
        }
        if !self.proposed.is_empty() && now < self.again_at {
            return None;
        }
        // A batch that timed out may still be committed, so what replaces one of its statuses has to follow it.
        let mut replaced = BTreeSet::new();
        for (task, status) in std::mem::take(&mut self.proposed) {
            if *self.waiting.entry(task).or_insert_with(|| status.clone()) != status {
                replaced.insert(task);
            }
        }
        // A larger entry would hold up the log, and with it the leader's heartbeats to the other controllers.
        let waiting = std::iter::from_fn(|| self.waiting.pop_first());
        self.proposed = waiting
            .filter(|(task, (node, status))| replaced.contains(task) || is_news(state, *node, status))
            .take(BUDGET)
            .collect();
        if self.proposed.is_empty() {
            return None;
        }
        self.again_at = now.plus(TIMEOUT);
        let mut by_node: BTreeMap<NodeId, Vec<TaskStatus>> = BTreeMap::new();
        for (node, status) in self.proposed.values() {
            by_node.entry(*node).or_default().push(status.clone());
        }
        let reports = by_node.into_iter().map(|(node, statuses)| NodeReport { node, statuses }).collect();
        Some(Command::ReportTasks { reports, at: now })
    }
}

fn is_news(state: &State, node: NodeId, status: &TaskStatus) -> bool {
    state.task(&status.task).is_some_and(|task| task.node == Some(node) && task.is_news(status))
}
