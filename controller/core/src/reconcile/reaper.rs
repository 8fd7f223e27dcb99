//! Turns tasks into history, and forgets them: those that were to be removed and have stopped, those that never
//! got anywhere, and history beyond the last few of each slot. The first crash of a series stays among those few, and the task
//! that has completed a job stays for as long as that must not run again.

use std::sync::Arc;

use crate::command::Change;
use crate::command::plan::Outcome;
use crate::ids::Ids;
use crate::object::{Desired, Task, TaskState};
use crate::reconcile::{View, restart};
use crate::time::Timestamp;

/// Finished tasks kept per slot, unless the cluster has another limit.
pub const HISTORY: usize = 5;

/// Looks for tasks of one service (or of what is left of it) that can be forgotten.
pub fn plan(view: &View, _now: Timestamp, _ids: &mut Ids) -> Outcome {
    let mut outcome = Outcome::default();
    let limit = view.state.cluster().and_then(|cluster| cluster.swarm.task_history);
    let limit = limit.and_then(|limit| limit.try_into().ok()).unwrap_or(HISTORY);
    for slot in view.slots() {
        let replaced = slot.wanted().next().is_some();
        let mut finished: Vec<&Arc<Task>> = Vec::new();
        for task in slot.tasks() {
            let stopped = task.state.is_finished() || task.node.is_none() || view.state.is_lost(task);
            let removed = task.desired == Desired::Remove && stopped;
            let never_placed = task.state < TaskState::Assigned && !task.is_wanted();
            if removed || never_placed {
                outcome.changes.push(Change::Forget { task: task.id });
            } else if task.state.is_finished() {
                finished.push(task);
                if replaced && task.desired < Desired::Shutdown {
                    outcome.changes.push(Change::Desire { task: task.id, desired: Desired::Shutdown });
                }
            }
        }
        // The newest last, as `Slot::newest` orders them: it paces the restarts and is always kept.
        finished.sort_by_key(|task| task.made_in);
        let surplus = finished.len().saturating_sub(limit);
        if let Some(first) = first_crash(&finished).filter(|first| *first < surplus && limit > 1) {
            finished.remove(first);
        }
        for task in finished[..surplus].iter().filter(|task| !view.state.proves_completion(task)) {
            outcome.changes.push(Change::Forget { task: task.id });
        }
    }
    outcome
}

/// Where the newest series of crashes began. That task has the cause; the later ones often only fail on what it left.
fn first_crash(finished: &[&Arc<Task>]) -> Option<usize> {
    let revision = finished.last()?.spec_version;
    finished.iter().rposition(|task| {
        task.spec_version == revision && task.state == TaskState::Failed && restart::failures(task) == 1
    })
}
