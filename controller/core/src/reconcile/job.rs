//! Jobs: in each slot a task ends with success once for the current revision. Another revision begins all of it again, and
//! so does each time of its schedule (`scheduled.rs`). No task starts while one that it follows is still stopping.
//! A [one-off job](crate::one_off) gets one task, and no other when that ends or is lost.

use std::sync::Arc;

use data_gate::jobs::JobSlot;

use super::scheduled;
use crate::command::Change;
use crate::command::plan::Outcome;
use crate::ids::Ids;
use crate::object::{Desired, Service, Task, TaskState};
use crate::one_off;
use crate::reconcile::slot::{Past, Slot};
use crate::reconcile::{View, restart};
use crate::spec::container;
use crate::time::Timestamp;

/// Moves one job on.
pub fn plan(view: &View, now: Timestamp, ids: &mut Ids) -> Outcome {
    let mut outcome = Outcome::default();
    let Some(service) = view.job() else { return outcome };
    let is_one_off = container::is_one_off(&service.spec.container);
    let is_open = service.open_run().is_some();
    let mut busy = 0;
    let mut open = Vec::new();
    for (number, slot) in view.wanted_slots() {
        let awaited =
            slot.lost().filter_map(|task| scheduled::awaited_until(&view.state, service, task)).max();
        if let Some(until) = awaited.filter(|until| *until > now && is_open) {
            outcome.look_again(until);
            busy += 1;
            continue;
        }
        for task in slot.wanted_but_lost() {
            outcome.changes.push(Change::Desire { task: task.id, desired: Desired::Shutdown });
        }
        let is_old = |task: &Task| match is_open {
            true => task.spec_version != service.spec_version_of(number),
            false => service.run_ended || service.run_timed_out,
        };
        // A node that has no room must not keep the next run from all others.
        let is_stuck = |task: &Task| {
            service.spec.mode.is_global() && task.is_unplaced() && scheduled::is_due(view, service, now)
        };
        // A node that was silent may report that its task has completed when the successor is already waiting.
        let is_needless =
            |task: &Task| task.state < TaskState::Starting && !may_start(slot, task.spec_version);
        let is_over = |task: &Task| {
            is_old(task)
                || is_needless(task)
                || view.must_leave(task)
                || is_one_off && one_off::never_starts(service, task)
        };
        for task in slot.wanted().filter(|task| is_over(task)) {
            outcome.changes.push(Change::Desire { task: task.id, desired: Desired::Shutdown });
        }
        if slot.wanted().any(|task| !is_over(task)) {
            if !is_one_off || slot.wanted().all(|task| one_off::may_start(service, task)) {
                slot.settle(&view.state, &mut outcome.changes);
                slot.poll_writers(&view.state, now, &mut outcome);
            }
            busy += usize::from(!slot.wanted().all(|task| is_stuck(task)));
        } else if is_one_off {
            if slot.newest().is_none() && service.spec.awaits_start() {
                outcome.changes.push(Past::default().create(service.id, number, Desired::Ready, ids));
            }
        } else if is_open && let Some(past) = next(view, service, number, slot, now, &mut outcome) {
            open.push((number, slot, past));
        }
    }
    let is_idle = busy == 0 && open.is_empty() && outcome.due.is_none();
    let has_container = |slot: &Slot| slot.is_stopping() || slot.wanted().any(|task| task.holds_resources());
    let is_of_last_run = |task: &Arc<Task>| {
        task.holds_resources()
            && !view.state.is_lost(task)
            && task.spec_version != service.spec_version_of(task.slot)
    };
    let is_clear = !view.slots().flat_map(Slot::tasks).any(is_of_last_run);
    open.retain(|(_, slot, _)| is_clear && !has_container(slot));
    let most = if service.spec.max_concurrent == 0 { u32::MAX } else { service.spec.max_concurrent };
    let room = usize::try_from(most).unwrap_or(usize::MAX).saturating_sub(busy);
    for (number, slot, past) in open.into_iter().take(room) {
        outcome.changes.push(slot.successor(service.id, number, past, ids));
    }
    // What is done on a node stays done while that is away.
    let beyond = view.slots_beyond().flat_map(Slot::tasks).filter(|task| task.is_wanted());
    outcome.changes.extend(beyond.map(|task| Change::Desire { task: task.id, desired: Desired::Shutdown }));
    scheduled::plan(view, service, is_idle, now, &mut outcome);
    outcome
}

fn may_start(slot: &Slot, revision: u64) -> bool {
    let has_completed =
        slot.tasks().any(|task| task.spec_version == revision && task.state == TaskState::Complete);
    data_gate::jobs::start(JobSlot { has_completed }).is_some()
}

/// What the next task of a slot without one inherits; `None` when there is none to come now.
fn next(
    view: &View,
    service: &Service,
    number: u32,
    slot: &Slot,
    now: Timestamp,
    outcome: &mut Outcome,
) -> Option<Past> {
    let revision = service.spec_version_of(number);
    if !may_start(slot, revision) {
        return None;
    }
    let Some(ended) = slot.ended(revision) else { return Some(Past::default()) };

    // The next scheduled run takes the place of a restart.
    if scheduled::is_due(view, service, now) {
        return None;
    }
    let due = restart::due(service, ended)?;
    if due > now {
        outcome.look_again(due);
        return None;
    }
    Some(restart::past(service, ended, now))
}
