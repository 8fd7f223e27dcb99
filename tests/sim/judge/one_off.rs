//! What must hold for one-off commands: each runs at most once, only when its client asks, and comes to an end.

use std::collections::{BTreeMap, BTreeSet};

use container_spec::task::ONE_OFF_START_LABEL;
use controller_core::{Command, STACK_LABEL, Service, State};
use proto::v1::TaskAssignment;

use crate::world::Broken;

/// What the judge remembers of one-off commands.
#[derive(Debug, Default)]
pub(crate) struct OneOffs {
    /// Tasks that a client has asked to start.
    asked: BTreeSet<String>,
    /// The task that has started, by job.
    started: BTreeMap<String, String>,
}

impl OneOffs {
    /// A command was committed.
    pub(super) fn applied(&mut self, command: &Command) {
        if let Command::UpdateService { spec, .. } = command {
            self.asked.extend(spec.labels.get(ONE_OFF_START_LABEL).cloned());
        }
    }

    /// The container of a one-off job starts.
    pub(crate) fn starts(&mut self, task: &TaskAssignment) -> Result<(), Broken> {
        let id = &task.task_id;
        let job = &task.service_name;
        if let Some(other) = self.started.insert(job.clone(), id.clone()).filter(|other| other != id) {
            let what = format!("task {id} of {job} starts after {other}");
            return Err(Broken::new("a one-off command runs at most once", what));
        }
        if !self.asked.contains(id) {
            return Err(Broken::new("a one-off command waits for its client", format!("task {id} of {job}")));
        }
        Ok(())
    }

    /// Why a one-off job is not at rest.
    pub(crate) fn unsettled(state: &State, job: &Service) -> Option<String> {
        let name = &job.spec.name;
        if job.spec.container.labels.contains_key(STACK_LABEL)
            && state.stack_of(&job.spec.container).is_none()
        {
            return Some(format!("{name} has outlived its stack"));
        }
        let is_started = job.spec.labels.contains_key(ONE_OFF_START_LABEL);
        let task = state.tasks_of_service(&job.id).find(|task| is_started && !task.state.is_finished())?;
        Some(format!("task {} of {name} was to start, and is still {}", task.id, task.state))
    }
}
