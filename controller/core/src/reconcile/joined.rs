//! Stops tasks that are in the namespaces of a task that has ended. Their successors join the next one.

use super::View;
use super::slot::Slot;
use crate::command::plan::Outcome;
use crate::volume::colocation;
use crate::{Change, Desired, Ids, Timestamp};

/// Looks at the tasks of one service.
pub fn plan(view: &View, _now: Timestamp, _ids: &mut Ids) -> Outcome {
    let orphans = view.slots().flat_map(Slot::wanted).filter(|task| colocation::is_orphan(&view.state, task));
    let changes = orphans.map(|task| Change::Desire { task: task.id, desired: Desired::Shutdown }).collect();
    Outcome { changes, due: None }
}
