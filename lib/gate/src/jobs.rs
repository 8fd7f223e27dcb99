//! When the controllers may start a job's task again.

use crate::{Permit, Policy};

/// One slot of a job, in the job's current revision or scheduled run.
#[derive(Clone, Copy, Debug, Default)]
pub struct JobSlot {
    /// A task of the slot has exited with code 0. The cluster remembers that also after the task's node was removed.
    pub has_completed: bool,
}

/// Permits starting a task in a slot, for the first time or after an attempt that did not complete.
#[must_use]
pub fn start(slot: JobSlot) -> Option<Permit> {
    if slot.has_completed {
        return None;
    }
    Some(Permit::for_policy(Policy::JobRetried))
}
