//! What agents observed. States only grow, and a node speaks for its own tasks only.

use crate::command::{NodeReport, TaskStatus};
use crate::event::Event;
use crate::object::{Task, TaskState};
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::apply;

pub(super) fn apply(state: &mut State, reports: &[NodeReport], at: Timestamp) -> Vec<Event> {
    let mut events = Vec::new();
    for report in reports {
        for status in &report.statuses {
            let Some(task) = state.task(&status.task) else { continue };
            if task.node != Some(report.node) || !task.is_news(status) {
                continue;
            }
            let mut task = observed(task, status, at);
            task.is_done |= task.state == TaskState::Complete && may_complete(state, &task);
            if events.is_empty() {
                state.begin();
            }
            events.push(Event::TaskObserved { task: task.id, state: task.state });
            state.put_task(task.clone());
            apply::observe(state, &task);
        }
    }
    events
}

/// Whether an exit with code 0 is the end of a task's work: its service is being deployed, or it ended so before.
fn may_complete(state: &State, task: &Task) -> bool {
    let Some(service) = state.service(&task.service).filter(|service| service.spec.restart.may_complete)
    else {
        return false;
    };
    let rollout = state.stack_of(&task.spec.container).and_then(|stack| stack.rollout.as_ref());
    rollout.is_some_and(|rollout| rollout.applied.contains_key(&service.spec.name))
        || state.tasks_in_slot(&task.service, task.slot).any(|earlier| earlier.is_done)
}

fn observed(task: &Task, status: &TaskStatus, at: Timestamp) -> Task {
    let mut task = task.clone();
    if status.state > task.state {
        task.state = status.state;
        task.since = at;
    }
    if status.state == TaskState::Running {
        task.route_ports.clone_from(&status.route_ports);
        if task.route_ports.closed.is_empty() || task.route_ports.timed_out {
            task.running_since.get_or_insert(at);
        }
    }
    task.message = status.message.clone();
    task.error = status.error.clone();
    task.exit_code = status.exit_code.or(task.exit_code);
    if !status.address.is_empty() {
        task.address = status.address.clone();
    }
    if status.pid != 0 {
        task.pid = status.pid;
    }
    if !status.slot_volumes.is_empty() {
        task.slot_volumes.clone_from(&status.slot_volumes);
    }
    task
}
