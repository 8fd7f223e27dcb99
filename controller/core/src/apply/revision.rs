//! Revisions of what the tasks of a service run: how the next one begins, how the way there moves on, and how people
//! return to an earlier one.

use std::sync::Arc;

use crate::apply::service;
use crate::command::Progress;
use crate::event::Event;
use crate::ids::ServiceId;
use crate::network::apply;
use crate::object::{HISTORY, ImageSource, Revision, Service, TaskSpec, UpdateState, UpdateStatus};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;

/// Makes `template` the current revision. Where to return to stays the last revision that was good: an update
/// that was not completed is not.
pub(super) fn begin(state: &State, service: &mut Service, template: TaskSpec, at: Timestamp) {
    let current = service.revision();
    revise(state, service, template, at);
    if service.spec.mode.is_job() {
        // All of it runs again at once: there is nothing to return to.
        service.update = UpdateStatus::default();
        return;
    }
    let unfinished = matches!(service.update.state, UpdateState::Updating | UpdateState::Paused);
    service.previous = if unfinished { service.previous.take().or(Some(current)) } else { Some(current) };
    service.update = started(state, UpdateState::Updating, String::new(), at);
}

/// Tasks that are made from now on belong to this update.
fn started(state: &State, moved: UpdateState, message: String, at: Timestamp) -> UpdateStatus {
    let started_in = state.version + 1;
    UpdateStatus { state: moved, message, started_at: at, started_in, completed_at: None, canary: None }
}

/// The current revision becomes history. One that was wanted before keeps its number, so that its tasks that are still
/// there need not be replaced; those of a job have to run once more.
fn revise(state: &State, service: &mut Service, template: TaskSpec, at: Timestamp) {
    let mut known = service.history.iter().rev().chain(&service.previous);
    let known = known.find(|known| *known.template == template && !service.spec.mode.is_job());
    let (number, template) = match known {
        Some(known) => (known.spec_version, Arc::clone(&known.template)),
        None => (next_number(state, service), Arc::new(template)),
    };
    let current = service.revision();
    let stays = |known: &Revision| ![number, current.spec_version].contains(&known.spec_version);
    service.history.retain(stays);
    service.history.push(current);
    let surplus = service.history.len().saturating_sub(HISTORY);
    service.history.drain(..surplus);
    (service.spec_version, service.template, service.revised_at) = (number, template, at);
}

/// Above every number that something still carries.
fn next_number(state: &State, service: &Service) -> u64 {
    let kept = service.history.iter().chain(&service.previous).map(|revision| revision.spec_version);
    let tasks = state.tasks_of_service(&service.id).map(|task| task.spec_version);
    kept.chain(tasks).fold(service.spec_version, u64::max) + 1
}

/// A job with a schedule has another time to run at, and runs now if this was one.
pub(super) fn schedule(
    state: &mut State,
    id: ServiceId,
    version: u64,
    next: Timestamp,
    runs: bool,
    at: Timestamp,
) -> Option<Event> {
    let known = state.service(&id).filter(|service| service.version == version);
    let mut service = Service::clone(known?);
    if runs {
        service.spec_version = next_number(state, &service);
        service.revised_at = at;
        service.waits = false;
        service.run_ended = false;
    }
    service.next_run = Some(next);
    state.put_service(service);
    Some(Event::ServiceUpdated(id))
}

/// After a new revision: a scheduled job that `waits` gets it with its next run, and finishes the `open_run` as that began.
pub(super) fn defer(state: &State, service: &mut Service, waits: bool, open_run: Option<Revision>) {
    service.waits = waits;
    if service.spec.mode.is_job() {
        service.run_ended = false;
        service.previous = open_run.filter(|_| waits && state.generation() >= crate::generation::COMPOSE);
    }
}

pub(super) fn end_run(state: &mut State, id: ServiceId, version: u64, timed_out: bool) -> Option<Event> {
    let known = state.service(&id).filter(|service| service.version == version)?;
    let mut service = Service {
        run_ended: !known.waits,
        run_timed_out: timed_out,
        previous: None,
        ..Service::clone(known)
    };
    service.keep_logins(None);
    // Only releases addresses, so it cannot fail.
    let _ = apply::address(state, &mut service);
    state.put_service(service);
    Some(Event::ServiceUpdated(id))
}

pub(super) fn roll_back(
    state: &mut State,
    id: ServiceId,
    to: Option<u64>,
    trace: Option<&str>,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let Some(service) = state.service(&id) else {
        return Err(Refusal::NotFound { object: format!("service {id}") });
    };
    let Some(revision) = service.rollback_target(to) else {
        let revision = to.map_or("earlier revision that worked".to_owned(), |to| format!("revision {to}"));
        return Err(Refusal::NoRevision { service: service.spec.name.clone(), revision });
    };
    let number = revision.spec_version;
    let digest = revision.template.digest.clone();
    let mut spec = service.spec.clone();
    revision.restore(&mut spec);
    // Its ports may be somebody else's by now, and its networks gone.
    let mut admitted = service::admit(state, id, &spec, &ImageSource::default())?;
    // Its secrets and configs are those that it ran with.
    for (file, had) in admitted.files.iter_mut().zip(&revision.template.files) {
        if file.file == had.file {
            file.version = had.version;
        }
    }
    let template = admitted.template(digest);
    let spec = admitted.spec;
    let mut service = Service::clone(service);
    service.remember_spec(&spec);
    let open_run = service.open_run();
    revise(state, &mut service, template, at);
    service.previous = None;
    if !spec.mode.is_job() {
        let message = format!("returning to revision {number}, as asked");
        service.update = started(state, UpdateState::RollingBack, message, at);
    }
    defer(state, &mut service, spec.schedule.is_some(), open_run);
    service.spec = spec;
    service.spec.wake();
    service.trace = trace.map(Arc::from);
    service.updated_at = at;
    service.keep_logins(None);
    apply::address(state, &mut service)?;
    let moved = service.update.state;
    state.begin();
    state.put_service(service);
    Ok(vec![Event::ServiceUpdated(id), Event::UpdateMoved { service: id, state: moved }])
}

/// Swarm's rollback: an update to the whole previous specification, with the policy for rollbacks.
pub(super) fn restore(
    state: &mut State,
    id: ServiceId,
    version: u64,
    trace: Option<&str>,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let missing = || Refusal::NotFound { object: format!("service {id}") };
    let known = state.service(&id).ok_or_else(missing)?;
    let Some(previous) = known.previous_spec.clone() else {
        let revision = "previous specification".to_owned();
        return Err(Refusal::NoRevision { service: known.spec.name.clone(), revision });
    };
    let source = ImageSource { digest: previous.digest.clone(), login: None };
    let events = service::update(state, id, version, &previous.spec, &source, trace, at)?;
    if previous.spec.mode.is_job() {
        return Ok(events);
    }
    let mut service = Service::clone(state.service(&id).ok_or_else(missing)?);
    let moved = UpdateState::RollingBack;
    let message = "returning to the previous specification, as asked".to_owned();
    service.update = UpdateStatus { started_in: state.version, ..started(state, moved, message, at) };
    service.previous = None;
    service.keep_logins(None);
    // Only releases addresses, so it cannot fail.
    let _ = apply::address(state, &mut service);
    state.put_service(service);
    Ok(vec![Event::ServiceUpdated(id), Event::UpdateMoved { service: id, state: moved }])
}

/// Moves the update of a service on, unless it has another revision by now.
pub(super) fn progress(
    state: &mut State,
    id: ServiceId,
    spec_version: u64,
    progress: &Progress,
    at: Timestamp,
) -> Option<Event> {
    let service = state.service(&id)?;
    if service.spec_version != spec_version || !service.update.state.is_active() {
        return None;
    }
    let mut service = Service::clone(service);
    match progress {
        Progress::Done => {
            let rolling_back = service.update.state == UpdateState::RollingBack;
            service.update.state =
                if rolling_back { UpdateState::RolledBack } else { UpdateState::Completed };
            service.update.completed_at = Some(at);
            service.update.canary = None;
            service.previous = None;
        }
        Progress::CanaryReady => service.update.canary.as_mut()?.is_ready = true,
        Progress::Promote => service.update.canary = None,
        Progress::Pause { message } => {
            service.update.state = UpdateState::Paused;
            service.update.message.clone_from(message);
            service.update.completed_at = Some(at);
        }
        Progress::RollBack { message } => {
            let previous = service.previous.take()?;
            let failed = Revision { failed: true, ..service.revision() };
            previous.restore(&mut service.spec);
            service.previous_spec = None;
            service.history.retain(|known| known.spec_version != previous.spec_version);
            service.history.push(failed);
            let surplus = service.history.len().saturating_sub(HISTORY);
            service.history.drain(..surplus);
            service.spec_version = previous.spec_version;
            service.template = previous.template;
            service.revised_at = at;
            let state_now = UpdateState::RollingBack;
            let message = message.clone();
            service.update =
                UpdateStatus { started_in: state.version, ..started(state, state_now, message, at) };
        }
    }
    service.keep_logins(None);
    // Only ever gives back: the networks it may return to are its own until then.
    let _ = apply::address(state, &mut service);
    service.updated_at = at;
    let moved = service.update.state;
    state.put_service(service);
    Some(Event::UpdateMoved { service: id, state: moved })
}
