//! Jobs: in each slot a task ends with success once for the current revision. Another revision begins all of it again, and
//! so does each time of its schedule, unless the last run has not ended by then: then it follows on that.
//! A [one-off job](crate::one_off) gets one task, and no other when that ends or is lost.

use crate::{
    command::Change,
    ids::Ids,
    object::{Desired, Service, Task, TaskState},
    one_off,
    reconcile::{
        Outcome, View, restart,
        slot::{Past, Slot},
    },
    time::Timestamp,
};

/// Moves one job on.
pub fn plan(view: &View, now: Timestamp, ids: &mut Ids) -> Outcome {
    let mut outcome = Outcome::default();
    let Some(service) = view.job() else { return outcome };
    let is_one_off = one_off::is_one_off(&service.spec.container);
    let mut busy = 0;
    let mut open = Vec::new();
    for (number, slot) in view.wanted_slots() {
        for task in slot.wanted_but_lost() {
            outcome.changes.push(Change::Desire { task: task.id, desired: Desired::Shutdown });
        }
        let is_old = |task: &Task| task.spec_version != service.spec_version && !service.waits;
        let is_over = |task: &Task| {
            is_old(task) || view.must_leave(task) || is_one_off && one_off::never_starts(service, task)
        };
        for task in slot.wanted().filter(|task| is_over(task)) {
            outcome.changes.push(Change::Desire { task: task.id, desired: Desired::Shutdown });
        }
        if slot.wanted().any(|task| !is_over(task)) {
            if !is_one_off || slot.wanted().all(|task| one_off::may_start(service, task)) {
                slot.settle(&view.state, &mut outcome.changes);
                slot.poll_writers(&view.state, now, &mut outcome);
            }
            busy += 1;
        } else if is_one_off {
            if slot.newest().is_none() && !service.spec.labels.contains_key(one_off::START_LABEL) {
                outcome.changes.push(Past::default().create(service.id, number, Desired::Ready, ids));
            }
        } else if !service.waits
            && let Some(past) = next(service, slot, now, &mut outcome)
        {
            open.push((number, slot, past));
        }
    }
    if busy == 0 && open.is_empty() && outcome.due.is_none() {
        schedule(service, now, &mut outcome);
    }
    let most = if service.spec.max_concurrent == 0 { u32::MAX } else { service.spec.max_concurrent };
    let room = usize::try_from(most).unwrap_or(usize::MAX).saturating_sub(busy);
    for (number, slot, past) in open.into_iter().take(room) {
        outcome.changes.push(slot.successor(service.id, number, past, ids));
    }
    // What is done on a node stays done while that is away.
    let beyond = view.slots_beyond().flat_map(Slot::tasks).filter(|task| task.is_wanted());
    outcome.changes.extend(beyond.map(|task| Change::Desire { task: task.id, desired: Desired::Shutdown }));
    outcome
}

/// What follows for a job that has nothing to do.
fn schedule(service: &Service, now: Timestamp, outcome: &mut Outcome) {
    let id = service.id;
    let version = service.version;
    match service.next_run {
        _ if service.spec.schedule.is_none() => {}
        Some(next) if next > now => outcome.look_again(next),
        known => {
            let next = Timestamp::default();
            let runs = known.is_some();
            outcome.changes.push(Change::Schedule { service: id, version, next, runs });
        }
    }
}

/// What the next task of a slot without one inherits; `None` when there is none to come now.
fn next(service: &Service, slot: &Slot, now: Timestamp, outcome: &mut Outcome) -> Option<Past> {
    let mut own = slot.tasks().filter(|task| task.spec_version == service.spec_version);
    if own.any(|task| task.state == TaskState::Complete) {
        return None;
    }
    let Some(ended) = slot.ended(service.spec_version) else { return Some(Past::default()) };
    let due = restart::due(service, ended)?;
    if due > now {
        outcome.look_again(due);
        return None;
    }
    Some(restart::past(service, ended, now))
}
