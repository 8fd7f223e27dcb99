//! Moves tasks off nodes that are drained, or that do not match the service's constraints any more: as an update would
//! replace them, as many at a time, the next when the last one runs. While an update is under way, that sees to it.
//!
//! Tasks with volumes stay until those have moved. If their data cannot move they stop, and their slots wait for the node.

use crate::command::Change;
use crate::command::plan::Outcome;
use crate::ids::Ids;
use crate::object::{Availability, Desired, Service, Task};
use crate::reconcile::View;
use crate::reconcile::replace::{self, Stage};
use crate::reconcile::slot::Slot;
use crate::routes::PortState;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::{self, cluster};

/// Moves the tasks of one service on.
pub fn plan(view: &View, now: Timestamp, ids: &mut Ids) -> Outcome {
    let mut outcome = Outcome::default();
    let Some(service) = view.standing() else { return outcome };
    let stranded = view.slots().flat_map(Slot::wanted).filter(|task| is_stranded(&view.state, service, task));
    outcome.changes.extend(stranded.map(|task| Change::Desire { task: task.id, desired: Desired::Shutdown }));
    if service.update.state.is_active() || !outcome.changes.is_empty() {
        return outcome;
    }
    let leaves = |task: &Task| view.must_leave(task);
    if service.spec.mode.is_global() || !view.wanted_slots().any(|(_, slot)| slot_moves(slot, &leaves)) {
        return outcome;
    }
    let stays = |task: &Task| !leaves(task);
    let mut busy = 0;
    let mut outdated = Vec::new();
    for (number, slot) in view.wanted_slots() {
        if !slot_moves(slot, &leaves) {
            // One that has just moved counts until it runs.
            let is_starting = slot.wanted().next().is_some();
            let serves =
                |task: &Task| task.takes_connections() && view.state.port_state(task) != PortState::Awaited;
            busy += usize::from(is_starting && !slot.wanted().any(|task| serves(task)));
            continue;
        }
        match replace::advance(view, slot, &stays, &mut outcome) {
            Stage::Done(_) | Stage::Failed => {}
            Stage::Busy => busy += 1,
            Stage::Outdated => outdated.push((number, slot)),
        }
    }
    let policy = &service.spec.update;
    for (number, slot) in outdated.into_iter().take(policy.parallelism().saturating_sub(busy)) {
        replace::begin(&view.state, service, number, slot, now, ids, &mut outcome);
    }
    outcome
}

/// Whether a task is on a drained node that alone has its data.
fn is_stranded(state: &State, service: &Service, task: &Task) -> bool {
    let node = task.node.and_then(|id| state.node(&id));
    node.is_some_and(|node| node.availability == Availability::Drain)
        && cluster::drained_holder(state, task).is_none()
        && volume::pinning(state, service, &service.template, task.slot)
            .iter()
            .any(|volume| volume.nodes.len() == 1)
}

fn slot_moves(slot: &Slot, leaves: &dyn Fn(&Task) -> bool) -> bool {
    slot.wanted().any(|task| leaves(task))
}
