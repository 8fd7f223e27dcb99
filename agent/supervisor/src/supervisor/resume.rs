//! Starts the tasks that went down with the host, if no controller answers after the boot.
//!
//! The supervisor's own loop does this, and a task counts as busy meanwhile, so it never races with an assignment. The first
//! assignments end it for good. A task that runs by then is adopted like any other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_task::machine::{Action, Seen};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::Supervisor;
use crate::world::World;

/// How long after the agent's start the controllers have to answer.
const DELAY: Duration = Duration::from_secs(10);
/// A task may fail because one that it needs is not up yet. The pauses between its starts double from this one.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const MAX_STARTS: u32 = 8;

/// The tasks that are to be resumed, by ID.
pub(super) type Plan = BTreeMap<String, Attempts>;

#[derive(Debug)]
pub(super) struct Attempts {
    starts: u32,
    next_at: Instant,
}

pub(super) fn plan(world: &impl World) -> Plan {
    let next_at = Instant::now() + DELAY;
    world.tasks_to_resume().into_iter().map(|id| (id, Attempts { starts: 0, next_at })).collect()
}

impl<W: World> Supervisor<W> {
    /// Starts the tasks whose time has come and that do not run.
    pub(super) fn resume_due(&mut self) {
        let now = Instant::now();
        let mut due = Vec::new();

        self.to_resume.retain(|id, attempts| {
            let is_busy = self.entries.get(id).is_some_and(|entry| entry.busy.is_some());
            if is_busy || now < attempts.next_at {
                return true;
            }

            match self.world.see(id) {
                Seen::Running { .. } => return true,
                Seen::Exited(ended) if ended.taken_down || ended.code != 0 => {}
                _ => return false,
            }

            // Waiting for a disk uses up no attempt.
            if self.world.can_resume(id) {
                attempts.next_at = now + FIRST_PAUSE * 2_u32.pow(attempts.starts);
                attempts.starts += 1;
                due.push(id.clone());
            }
            attempts.starts < MAX_STARTS
        });

        for id in due {
            self.begin_resume(id);
        }
    }

    fn begin_resume(&mut self, id: String) {
        let Some(entry) = self.entries.get_mut(&id) else { return };
        info!(task = id, "no controller answers; resuming the task");
        entry.busy = Some((Action::Start, CancellationToken::new()));

        let world = Arc::clone(&self.world);
        let admission = self.admission.clone();
        let cancel = self.has_assignments.clone();
        let task_id = id.clone();
        let begun = self.work.spawn(async move {
            let started = admission
                .run(&Action::Start, &cancel, || world.is_congested(), || world.resume(&task_id))
                .await;
            // It is no fault of the task: to the controller it has stopped with its node, and is replaced.
            if let Some(Err(failure)) = started {
                warn!(task = task_id, error = failure.reason, "cannot resume the task");
            }
            Ok(())
        });
        self.begun.insert(begun.id(), (id, Action::Start));
    }

    /// Leaves all tasks to the controller from now on. Starts that are still queued are dropped.
    pub(super) fn stop_resuming(&mut self) {
        self.to_resume.clear();
        self.has_assignments.cancel();
    }
}
