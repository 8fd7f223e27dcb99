//! A task in every slot that there should be, and none in others: as many slots as replicas, or one for each node.
//! Also lets prepared tasks run once nothing is in their way. Slots whose task ended by itself, or is lost, are the
//! business of `restart`.

use crate::command::Change;
use crate::command::plan::Outcome;
use crate::ids::Ids;
use crate::object::Desired;
use crate::reconcile::View;
use crate::reconcile::slot::{Past, Slot};
use crate::time::Timestamp;

/// Compares the slots of one service with those that it should have.
pub fn plan(view: &View, now: Timestamp, ids: &mut Ids) -> Outcome {
    let mut outcome = Outcome::default();
    let Some(service) = view.standing() else { return outcome };
    for (number, slot) in view.wanted_slots() {
        // What an update or a move has begun in a slot is theirs to end.
        if !service.update.state.is_active() && !slot.wanted().any(|task| view.must_leave(task)) {
            slot.settle(&view.state, &mut outcome.changes);
        }
        slot.poll_writers(&view.state, now, &mut outcome);
        if slot.wanted().next().is_none()
            && slot.wanted_but_lost().next().is_none()
            && slot.ended(service.spec_version_of(number)).is_none()
        {
            outcome.changes.push(slot.successor(service.id, number, Past::default(), ids));
        }
    }
    let beyond = view.slots_beyond().flat_map(Slot::tasks);
    for task in beyond.filter(|task| task.desired < Desired::Remove) {
        outcome.changes.push(Change::Desire { task: task.id, desired: Desired::Remove });
    }
    outcome
}
