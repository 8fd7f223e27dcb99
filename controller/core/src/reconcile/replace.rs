//! How a task of a slot takes over from another one, in small moves that each follow from the State alone.
//!
//! Stop first: the new task is prepared beside the old one, the old one stops, the new one runs. Start first: the new
//! task runs before the old one stops. Where the two do not fit beside each other, or would write the same data, the old one
//! always makes room.

use std::sync::Arc;

use crate::command::Change;
use crate::command::plan::Outcome;
use crate::ids::Ids;
use crate::object::{Desired, Service, Task, TaskState};
use crate::reconcile::slot::{Past, Slot, awaits_writer};
use crate::reconcile::{View, restart};
use crate::routes::PortState;
use crate::spec::Order;
use crate::state::State;
use crate::time::Timestamp;
use crate::{schedule, volume};

/// How far one slot is.
pub(super) enum Stage {
    /// This task runs, and may stay.
    Done(Arc<Task>),
    /// Is being replaced, or waits to be filled.
    Busy,
    /// Its new task failed; the next one comes later, if any.
    Failed,
    /// Holds a task that has to go.
    Outdated,
}

/// Takes a slot one move further, if its replacement has begun. `stays` says which tasks may stay.
pub(super) fn advance(
    view: &View,
    slot: &Slot,
    stays: &dyn Fn(&Task) -> bool,
    outcome: &mut Outcome,
) -> Stage {
    let of = |desired| slot.wanted().filter(move |task| stays(task) && task.desired == desired);
    let running = of(Desired::Running).max_by_key(|task| view.state.rank(task));
    let old = slot.wanted().find(|task| !stays(task));
    if let Some(new) = running {
        let staged = slot.wanted().filter(|task| task.desired == Desired::Ready);
        outcome.changes.extend(staged.map(|task| desire(task, Desired::Remove)));
        if view.state.port_state(new) == PortState::Awaited {
            return Stage::Busy;
        }
        if new.state == TaskState::Running {
            let others = slot.wanted().filter(|task| task.desired == Desired::Running && task.id != new.id);
            outcome.changes.extend(others.map(|task| desire(task, Desired::Shutdown)));
            return Stage::Done(Arc::clone(new));
        }
        // Its agent keeps it from starting while the old one writes; an image's volumes may have been unknown until now.
        let is_held = |old: &Task| {
            new.state >= TaskState::Ready && volume::overlap(&view.state, &new.spec, new.slot, old).is_some()
        };
        if let Some(old) = old.filter(|old| only_fits_instead(&view.state, new, old) || is_held(old)) {
            outcome.changes.push(desire(old, Desired::Shutdown));
        }
        return Stage::Busy;
    }
    let Some(new) = of(Desired::Ready).next() else {
        return match (old, slot.newest()) {
            (Some(_), _) => Stage::Outdated,
            (None, Some(newest)) if has_completed(view, newest) && stays(newest) => {
                Stage::Done(Arc::clone(newest))
            }
            (None, Some(newest)) if newest.state.ended_by_itself() => Stage::Failed,
            _ => Stage::Busy,
        };
    };
    match old {
        Some(old) if new.state >= TaskState::Ready || only_fits_instead(&view.state, new, old) => {
            outcome.changes.push(desire(old, Desired::Shutdown));
        }
        None if !slot.is_stopping() && !awaits_writer(&view.state, new) => {
            outcome.changes.push(desire(new, Desired::Running));
        }
        _ => {}
    }
    Stage::Busy
}

/// Whether a task of a stack exited with code 0, and is not to be restarted for that: as under Compose, it has done its work.
pub(super) fn has_completed(view: &View, task: &Task) -> bool {
    task.state == TaskState::Complete
        && view.state.stack_of(&task.spec.container).is_some()
        && view.service.as_ref().is_some_and(|service| restart::due(service, task).is_none())
}

fn desire(task: &Task, desired: Desired) -> Change {
    Change::Desire { task: task.id, desired }
}

/// Whether the new task found no node, and would find room where the old one is.
fn only_fits_instead(state: &State, new: &Task, old: &Task) -> bool {
    new.is_unplaced()
        && !new.message.is_empty()
        && old.node.is_none_or(|node| schedule::refusal(state, new, &node, Some(old)).is_none())
}

/// Begins the replacement of a slot, unless its last attempt failed a moment ago. A task that an earlier one had only
/// prepared makes room.
pub(super) fn begin(
    state: &State,
    service: &Service,
    number: u32,
    slot: &Slot,
    now: Timestamp,
    ids: &mut Ids,
    outcome: &mut Outcome,
) {
    let policy = service.policy();
    let mut past = Past::default();
    if let Some(ended) = slot.ended(service.spec_version_of(number)) {
        match restart::due(service, ended) {
            Some(due) if due <= now => past = restart::past(service, ended, now),
            Some(due) => return outcome.look_again(due),
            None => return,
        }
    }
    let staged = slot.wanted().filter(|task| task.desired == Desired::Ready);
    outcome.changes.extend(staged.map(|task| desire(task, Desired::Remove)));
    // An update that was overtaken may have left two that run: there is no room for a third.
    let running = || slot.wanted().filter(|task| task.desired == Desired::Running);
    // Nor does a stack's task stay that has yet to name its image's volumes: its successor may be placed away from them.
    let may_stay = |task: &&Arc<Task>| {
        task.node.is_none()
            || task.state >= TaskState::Ready
            || state.stack_of(&task.spec.container).is_none()
    };
    let stays = running().filter(may_stay).max_by_key(|task| state.rank(task)).map(|task| task.id);
    let surplus = running().filter(|task| Some(task.id) != stays);
    outcome.changes.extend(surplus.map(|task| desire(task, Desired::Shutdown)));
    // One that still waits for its node would be placed together with the new one.
    let shares_data = slot.tasks().any(|old| {
        (old.holds_resources() || old.is_unplaced())
            && volume::overlap(state, service.template_of(number), number, old).is_some()
    });
    let desired = match policy.order {
        Order::StartFirst if !shares_data => Desired::Running,
        Order::StartFirst | Order::StopFirst => Desired::Ready,
    };
    outcome.changes.push(past.create(service.id, number, desired, ids));
}
