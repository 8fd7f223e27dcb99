//! Replaces the tasks of a service by tasks of its current revision, a few slots at a time.
//!
//! A new task that ends by itself while it is monitored, that does not come to run in time, or whose port for a route does
//! not open in time, is a failure. When there are more of them than the service allows, it returns to the revision
//! before, or pauses, or goes on. A rollback is an update too; one that fails only pauses. All progress is in the State,
//! so a newer specification or a newer leader just goes on from what is there.
//!
//! An update with a canary replaces only the first slots, and monitors their tasks until it is promoted.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::command::plan::Outcome;
use crate::command::{Change, Progress};
use crate::ids::Ids;
use crate::object::{Desired, Service, Task, TaskState, UpdateState};
use crate::reconcile::View;
use crate::reconcile::replace::{self, Stage};
use crate::reconcile::slot::Slot;
use crate::routes::PortState;
use crate::spec::{FailureAction, UpdatePolicy};
use crate::time::Timestamp;

/// Moves the update of one service on.
pub fn plan(view: &View, now: Timestamp, ids: &mut Ids) -> Outcome {
    let mut outcome = Outcome::default();
    let Some(service) = view.standing().filter(|service| service.update.state.is_active()) else {
        return outcome;
    };
    let progress =
        |progress| Change::Update { service: service.id, spec_version: service.spec_version, progress };
    if let Some(next) = failure(view, service, now, &mut outcome) {
        outcome.changes.push(progress(next));
        return outcome;
    }
    let (held_back, slots): (Vec<_>, Vec<_>) =
        view.wanted_slots().partition(|(number, _)| service.held_back(*number).is_some());
    // Their tasks may have to leave a node, or be of an update that this one has overtaken.
    replace_tasks(view, service, &held_back, now, ids, &mut outcome);
    match (replace_tasks(view, service, &slots, now, ids, &mut outcome), service.update.canary) {
        (None, _) => {}
        (Some(until), _) if until > now => outcome.look_again(until),
        (Some(_), None) => outcome.changes.push(progress(Progress::Done)),
        (Some(_), Some(canary)) => {
            outcome.changes.extend((!canary.is_ready).then(|| progress(Progress::CanaryReady)));
        }
    }
    outcome
}

/// Moves these slots towards their revision. Once all of them run it, returns until when they are monitored.
fn replace_tasks(
    view: &View,
    service: &Service,
    slots: &[(u32, &Slot)],
    now: Timestamp,
    ids: &mut Ids,
    outcome: &mut Outcome,
) -> Option<Timestamp> {
    let policy = service.policy();
    let is_current = |task: &Task| task.spec_version == service.spec_version_of(task.slot);
    let stays = |task: &Task| is_current(task) && !view.must_leave(task);
    let mut busy = 0;
    let mut outdated = Vec::new();
    let mut monitored_until = Some(now);
    for &(number, slot) in slots {
        // What an earlier update had only prepared must not hold the room that this one waits for.
        let prepared = |task: &&Arc<Task>| task.desired == Desired::Ready && !is_current(task);
        for staged in slot.wanted().filter(prepared) {
            outcome.changes.push(Change::Desire { task: staged.id, desired: Desired::Remove });
        }
        match replace::advance(view, slot, &stays, outcome) {
            Stage::Done(task) => {
                let since = task.running_since.unwrap_or(task.since);
                let next = since.plus(policy.delay());
                if next > now && is_new(service, &task) {
                    busy += 1;
                    outcome.look_again(next);
                }
                monitored_until = monitored_until.map(|known| known.max(since.plus(policy.monitor())));
                continue;
            }
            Stage::Busy => busy += 1,
            Stage::Failed => {}
            Stage::Outdated => outdated.push((number, slot)),
        }
        monitored_until = None;
    }
    let room = policy.parallelism().saturating_sub(busy);
    for (number, slot) in outdated.into_iter().take(room) {
        replace::begin(&view.state, service, number, slot, now, ids, outcome);
    }
    monitored_until
}

/// Whether a task was made by the update that is under way.
fn is_new(service: &Service, task: &Task) -> bool {
    task.spec_version == service.spec_version && task.made_in >= service.update.started_in
}

/// What follows from the failures, if there are too many.
fn failure(view: &View, service: &Service, now: Timestamp, outcome: &mut Outcome) -> Option<Progress> {
    let policy = service.policy();
    let mut failed: BTreeMap<u32, &Arc<Task>> = BTreeMap::new();
    for task in view.slots().flat_map(Slot::tasks).filter(|task| task.spec_version == service.spec_version) {
        // A return to an earlier revision may find a task of it that is waiting already. Its time starts with the update.
        let started_at = Some(service.update.started_at).filter(|at| !is_new(service, task) && *at <= now);
        let mut late = task.created_at.max(started_at.unwrap_or_default()).plus(policy.progress());
        let runs_late = task.is_wanted() && task.state < TaskState::Running;
        // The default deadline waits for a node that works through its queue; one that a user has set does not.
        if runs_late && late <= now && policy.progress_seconds == 0 {
            late = queue_moved_at(view, task, now).map_or(late, |at| at.plus(policy.progress()));
        }
        let has_failed =
            is_new(service, task) && has_failed(service, task) && !replace::has_completed(view, task);
        // Routes are no part of a revision, so a rollback may have to bring back tasks that do not fit them.
        let is_unreachable = service.update.state == UpdateState::Updating
            && task.is_wanted()
            && view.state.port_state(task) == PortState::TimedOut;
        if has_failed || is_unreachable && is_new(service, task) || runs_late && late <= now {
            failed.entry(task.slot).or_insert(task);
        } else if runs_late {
            outcome.look_again(late);
        }
    }
    let first = failed.values().next()?;
    let slots = view.slot_numbers().filter(|number| service.held_back(*number).is_none());
    if !policy.is_too_much(failed.len(), slots.count()) {
        return None;
    }
    let message = words(policy, first);
    let returns = service.update.state == UpdateState::Updating && service.previous.is_some();
    match policy.failure_action {
        FailureAction::Continue => None,
        FailureAction::Rollback if returns => Some(Progress::RollBack { message }),
        FailureAction::Rollback | FailureAction::Pause => Some(Progress::Pause { message }),
    }
}

/// When the task's node last started one that was created no later.
fn queue_moved_at(view: &View, task: &Task, now: Timestamp) -> Option<Timestamp> {
    let ahead = view.state.tasks_on_node(&task.node?).filter(|other| other.created_at <= task.created_at);
    ahead.filter_map(|other| other.running_since).filter(|since| *since <= now).max()
}

/// Whether a task ended by itself while it was monitored.
fn has_failed(service: &Service, task: &Task) -> bool {
    let policy = service.policy();
    let monitored = task.running_since.is_none_or(|running| task.since.since(running) <= policy.monitor());
    task.state.ended_by_itself() && (monitored || service.update.canary.is_some())
}

fn words(policy: &UpdatePolicy, task: &Task) -> String {
    let what = match task.state {
        TaskState::Rejected => "was rejected",
        TaskState::Complete => "exited",
        TaskState::Failed => "failed",
        TaskState::Running => {
            return format!("the task in slot {} cannot be reached: {}", task.slot, task.message);
        }
        state => {
            let slot = task.slot;
            let seconds = policy.progress().as_secs();
            let said = if task.message.is_empty() { state.to_string() } else { task.message.clone() };
            return format!("the task in slot {slot} did not run within {seconds} s: {said}");
        }
    };
    let slot = task.slot;
    match (task.error.as_str(), task.exit_code) {
        ("", Some(code)) => format!("the task in slot {slot} {what}: exit code {code}"),
        ("", None) => format!("the task in slot {slot} {what}"),
        (error, _) => format!("the task in slot {slot} {what}: {error}"),
    }
}
