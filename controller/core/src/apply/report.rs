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
            if task.state == TaskState::Complete && !status.was_signalled {
                task.is_done |= state.may_complete(&task) || state.may_complete_later(&task);
            }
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
    task.missing_check_program.clone_from(&status.missing_check_program);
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
