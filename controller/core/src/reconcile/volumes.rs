//! Gives records to the volumes of a stack that are older than their records: those that tasks had before an upgrade, or
//! before the controllers took over a stack from `docker stack deploy`. No task moves for it.
//!
//! Also stops the tasks of cluster volumes that are being moved, or have failed over.

use std::collections::BTreeSet;

use crate::command::Change;
use crate::command::plan::Outcome;
use crate::ids::Ids;
use crate::object::{DataLocation, Desired, StackState};
use crate::reconcile::View;
use crate::time::Timestamp;
use crate::volume::{self, cluster};

/// Records where the volumes are that the tasks of one service have.
pub fn plan(view: &View, _now: Timestamp, _ids: &mut Ids) -> Outcome {
    let mut outcome = Outcome::default();
    let state = &view.state;
    let Some(service) = view.service.as_ref().filter(|service| !service.spec.mode.is_global()) else {
        return outcome;
    };
    let evicted =
        state.tasks_of_service(&service.id).filter(|task| task.is_wanted() && cluster::evicts(state, task));
    outcome.changes.extend(evicted.map(|task| Change::Desire { task: task.id, desired: Desired::Shutdown }));
    let Some(stack) = state.stack_of(&service.spec.container) else { return outcome };
    if !state.records_volumes()
        || stack.revisions.last().is_some_and(|last| last.state == StackState::Removing)
    {
        return outcome;
    }
    // A task that has ended is left out: its volume may have been removed, and its record with it.
    let tasks = state.tasks_of_service(&service.id).filter(|task| task.holds_resources());
    let sources = tasks.flat_map(|task| volume::sources_of(task)).filter(volume::Source::can_be_claimed);
    let names = sources.map(|source| source.name).filter(|name| state.location(&stack.name, name).is_none());
    let located = names
        .collect::<BTreeSet<_>>()
        .into_iter()
        .filter_map(|name| volume::locate(state, &stack.name, &name));
    outcome.changes.extend(located.map(|volume| Change::Claim(DataLocation::clone(&volume))));
    outcome
}
