//! Rules against spreading an overload: no node gets too many tasks, and the tasks of many silent nodes are not replaced at once.

use std::time::Duration;

use controller_core::{Availability, Change, Command, Desired, GENERATION, Node, NodeId, NodeStatus, State};

use super::Judge;
use crate::member::Process;
use crate::queue::{SECOND, Time};
use crate::world::Broken;

/// When a leader gave up an awaited node.
#[derive(Debug)]
pub(super) struct GivenUp {
    term: u64,
    at: Time,
}

pub(super) fn check_task_limits(before: &State, after: &State) -> Result<(), Broken> {
    let count =
        |state: &State, node| state.tasks_on_node(node).filter(|task| !task.state.is_finished()).count();
    for node in after.nodes() {
        let tasks = count(after, &node.id);
        if tasks > node.description.max_tasks as usize && tasks > count(before, &node.id) {
            return Err(Broken::new(
                "no node gets more tasks than its limit",
                format!("{} has {tasks}", node.name),
            ));
        }
    }
    Ok(())
}

impl Judge {
    /// Judges a leader's decision by when heartbeats really reached it. The times leave room for clocks that are set.
    pub(crate) fn judge_overload(
        &mut self,
        leader: &Process,
        command: &Command,
        now: Time,
    ) -> Result<(), Broken> {
        let Command::Plan(plan) = command else { return Ok(()) };
        let state = &leader.state;
        let silence =
            |node: &NodeId| now - leader.heard.get(node).copied().unwrap_or(0).max(leader.leads_since);
        let is_replaced = |node: &NodeId| {
            let stop = |task| Change::Desire { task, desired: Desired::Shutdown };
            state.tasks_on_node(node).any(|task| task.is_wanted() && plan.changes.contains(&stop(task.id)))
        };
        for change in &plan.changes {
            let node = match change {
                Change::Node { node, status: NodeStatus::Down, .. } if is_replaced(node) => node,
                _ => continue,
            };
            if state.node(node).is_some_and(|node| node.is_ready()) {
                // A node that this leader has never heard may have fallen silent long before the others.
                let is_heard = |id: &NodeId| leader.heard.get(id) > Some(&leader.leads_since);
                let has_just_registered =
                    |other: &Node| plan.at.since(other.status_since) < Duration::from_secs(1);
                let active = state
                    .nodes()
                    .filter(|other| other.is_ready() && other.availability != Availability::Drain);
                let heard = active.filter(|other| is_heard(&other.id) && !has_just_registered(other));
                let together =
                    heard.filter(|other| silence(&other.id).abs_diff(silence(node)) <= SECOND).count();
                // Outages are recorded only once every controller, a new one too, has said that it can read them.
                let is_recorded = state.behind(GENERATION).is_none();
                if is_recorded && is_heard(node) && together >= 2 && 2 * together >= state.nodes().count() {
                    let what = format!("{node} is one of {together}");
                    return Err(Broken::new("nodes that fall silent together keep their tasks", what));
                }
                continue;
            }
            self.stacks.count("awaited nodes given up");
            let term = leader.standing.term;
            let last = self.last_given_up.replace(GivenUp { term, at: now });
            if silence(node) < 30 * SECOND
                || last.is_some_and(|last| last.term == term && now - last.at < 5 * SECOND)
            {
                return Err(Broken::new("awaited nodes are given up late, and one at a time", node));
            }
        }
        Ok(())
    }
}
