//! The first start of a stack or service. Under Compose, an application crashes and restarts until its database has initialised
//! itself, and a database that is killed meanwhile may be left half made.

use std::collections::BTreeMap;

use crate::convergence::Convergence;
use crate::object::{Dependency, Rollout, Stack, StackContent};
use crate::reconcile::restart;
use crate::{Desired, Service, State, Task, TaskState, Timestamp, generation};

/// Exit codes of a container whose program could not be started. Waiting does not help.
const START_FAILURES: std::ops::RangeInclusive<i32> = 125..=127;

/// Whether the deploy in progress has nothing to return to. If it fails, its services stay.
#[must_use]
pub fn is_first_deploy(state: &State, stack: &Stack) -> bool {
    let was_empty = stack.rollout.as_ref().is_some_and(|rollout| rollout.before.services.is_empty());
    state.records(generation::COMPOSE) && (was_empty || stack.is_unfinished())
}

/// Whether a service that this deploy has created at `since`, or has kept from a failed first one, may be crashing only
/// because another one is not up yet.
pub(super) fn may_recover(state: &State, stack: &Stack, service: &Service, since: Timestamp) -> bool {
    let ended = state.tasks_of_service(&service.id).filter(|task| task.state.ended_by_itself());
    let will_restart = ended.max_by_key(|task| task.made_in).is_some_and(|last| {
        has_crashed(last) && !last.ran_out_of_memory() && restart::due(service, last).is_some()
    });
    // Compose restarts only what the file tells it to. Without that, a service may complete, and a job has the condition `any`.
    let policy = &service.spec.restart;
    let is_meant = !policy.may_complete
        && (!service.spec.mode.is_job() || policy.condition == crate::RestartCondition::OnFailure);
    let is_new = service.created_at == since || stack.is_unfinished();
    let has_others = stack.rollout.as_ref().is_some_and(|rollout| rollout.applied.len() > 1);
    is_new && has_others && will_restart && is_meant
}

/// From when on the tasks of a service count, which the deploy has applied at `since`. A task that a failed first deploy has
/// left running is older, and no newer one would show that it has failed for good.
pub(super) fn judged_since(state: &State, stack: &Stack, service: &Service, since: Timestamp) -> Timestamp {
    if !stack.is_unfinished() {
        return since;
    }
    final_failures(state, service).map(|task| task.created_at).fold(since, Ord::min)
}

/// Tasks of the current revision that have failed and will not be restarted.
fn final_failures<'a>(state: &'a State, service: &'a Service) -> impl Iterator<Item = &'a Task> {
    state.tasks_of_service(&service.id).map(AsRef::as_ref).filter(|task: &&Task| {
        matches!(task.state, TaskState::Failed | TaskState::Rejected)
            && task.spec_version == service.spec_version
            && task.desired <= Desired::Running
            && restart::due(service, task).is_none()
    })
}

/// Whether a failed first deploy has left a service without a task that may be working. The next deploy creates it anew.
#[must_use]
pub fn has_failed(state: &State, service: &Service) -> bool {
    let tasks = || state.tasks_of_service(&service.id);
    let has_worked = tasks()
        .any(|task| task.state == TaskState::Complete && restart::due(service, task).is_none())
        && final_failures(state, service).next().is_none();
    !has_worked
        && !service.waits
        && !tasks().any(|task| task.is_wanted() && task.state >= TaskState::Starting)
}

/// Whether its program has started, and exited with an error.
pub(super) fn has_crashed(task: &Task) -> bool {
    task.state == TaskState::Failed && task.exit_code.is_some_and(|code| !START_FAILURES.contains(&code))
}

/// Whether a service that has not had its turn waits only for others that are still on their way.
pub(super) fn can_start_more(
    rollout: &Rollout,
    content: &StackContent,
    verdicts: &BTreeMap<&str, Convergence>,
    is_met: impl Fn(&Dependency) -> bool,
) -> bool {
    let is_coming = |other: &Dependency| {
        matches!(verdicts.get(other.service.as_str()), Some(Convergence::Waiting { .. }))
    };
    let mut pending = content.services.iter().filter(|service| rollout.pending.contains(&service.spec.name));
    pending.any(|service| {
        service.depends_on.iter().any(is_coming)
            && service.depends_on.iter().all(|other| is_met(other) || is_coming(other))
    })
}
