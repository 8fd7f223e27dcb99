//! Steps of autoscaling, and how the canary stage of an update begins and ends.

use crate::Task;
use crate::{
    apply::revision,
    command::Progress,
    event::Event,
    ids::ServiceId,
    object::{CanaryStatus, Service, StackState, TaskSpec},
    refusal::Refusal,
    spec::FailureAction,
    state::State,
    time::Timestamp,
};

fn find(state: &State, id: ServiceId) -> Result<Service, Refusal> {
    let service = state.service(&id).map(|service| Service::clone(service));
    service.ok_or_else(|| Refusal::NotFound { object: format!("service {id}") })
}

fn find_version(state: &State, id: ServiceId, version: u64) -> Result<Service, Refusal> {
    let service = find(state, id)?;
    if service.version != version {
        let object = format!("service {}", service.spec.name);
        return Err(Refusal::Stale { object, have: service.version, read: version });
    }
    Ok(service)
}

pub(super) fn drain(
    state: &mut State,
    id: ServiceId,
    version: u64,
    keep: u32,
) -> Result<Vec<Event>, Refusal> {
    find_version(state, id, version)?;
    state.begin();
    set_draining(state, &id, keep);
    Ok(vec![Event::ServiceUpdated(id)])
}

/// Makes exactly the tasks in the slots above `keep` drain.
pub(super) fn set_draining(state: &mut State, id: &ServiceId, keep: u32) {
    let wrong =
        state.tasks_of_service(id).filter(|task| task.is_wanted() && task.is_draining != (task.slot > keep));
    for task in wrong.cloned().collect::<Vec<_>>() {
        state.put_task(Task { is_draining: task.slot > keep, ..Task::clone(&task) });
    }
}

pub(super) fn scale(
    state: &mut State,
    id: ServiceId,
    version: u64,
    replicas: u32,
) -> Result<Vec<Event>, Refusal> {
    let mut service = find_version(state, id, version)?;
    service.spec.autoscale_to(replicas);
    state.begin();
    state.put_service(service);
    Ok(vec![Event::ServiceUpdated(id)])
}

/// For a service whose update has just begun: wakes it, and limits the update to its canary.
pub(super) fn begin_update(state: &State, service: &mut Service) {
    service.spec.wake();
    let Some((policy, previous)) = service.spec.canary.zip(service.previous.as_ref()) else { return };
    let proven = &previous.template;
    let runs_the_same = **proven
        == TaskSpec {
            force: proven.force,
            ports: proven.ports.clone(),
            ..TaskSpec::clone(&service.template)
        };
    let stack = state.stack_of(&service.spec.container).filter(|stack| stack.rollout.is_some());
    let is_rollback = stack
        .and_then(|stack| stack.revisions.last())
        .is_some_and(|last| last.state == StackState::RollingBack || last.restores.is_some());
    if !runs_the_same && !is_rollback && service.spec.replicas > 0 {
        let slots = policy.replicas.min(service.spec.replicas - 1).max(1);
        service.update.canary = Some(CanaryStatus { slots, is_ready: false });
    }
}

pub(super) fn end_canary(
    state: &mut State,
    id: ServiceId,
    started_in: u64,
    passed: bool,
    reason: &str,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let service = find(state, id)?;
    if service.active_canary().is_none() || service.update.started_in != started_in {
        return Err(Refusal::NoCanary { service: service.spec.name });
    }
    let message = reason.to_owned();
    let progress = match service.spec.update.failure_action {
        _ if passed => Progress::Promote,
        FailureAction::Pause => Progress::Pause { message },
        FailureAction::Rollback | FailureAction::Continue => Progress::RollBack { message },
    };
    state.begin();
    Ok(Vec::from_iter(revision::progress(state, id, service.spec_version, &progress, at)))
}
