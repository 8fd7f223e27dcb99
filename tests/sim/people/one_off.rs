//! What people do with `ctl service run`: ask for a job, start its task once it is prepared, and remove the job.
//!
//! Anybody may take the next step, and nobody has to: clients are interrupted.

use container_spec::task;
use controller_core::spec::container;
use controller_core::{State, TaskState};
use itest::rng::Rng;

use super::Call;

/// The next step of a one-off command, if somebody who sees this state takes one.
pub(super) fn wish(rng: &mut Rng, state: &State) -> Option<Call> {
    let (jobs, others): (Vec<_>, Vec<_>) =
        state.services().partition(|service| container::is_one_off(&service.spec.container));
    if !others.is_empty() && rng.percent(5) {
        return Some(Call::Run(rng.pick(&others).id));
    }
    if jobs.is_empty() || rng.percent(60) {
        return None;
    }
    let job = rng.pick(&jobs);
    let task = state.tasks_of_service(&job.id).next();
    if task.is_some_and(|task| task.state.is_finished()) || rng.percent(10) {
        return Some(Call::Remove(job.id));
    }
    let task = task.filter(|task| task.state == TaskState::Ready)?;
    let mut spec = job.spec.clone();
    spec.labels.insert(task::ONE_OFF_START_LABEL.to_owned(), task.id.to_string());
    Some(Call::Update { id: job.id, version: job.version, spec: Box::new(spec) })
}
