//! Waiting until a service is what it was asked to be, with progress from the controllers' own pushes. They also decide
//! whether it has converged or failed.

use std::time::{Duration, Instant};

use proto::v1::convergence::State;
use proto::v1::{
    Service, ServiceSpec, UpdateStatus, WatchServiceRequest, WatchServiceResponse, update_status,
};

use super::last_log_lines::last_log_lines;
use super::reconnect::{connection_lost, retry_watch, watch_ended};
use crate::connect::Control;
use crate::error::{CommandError, Kind};
use crate::event::Progress;
use crate::view::is_job;

/// How far a service is, and why.
fn judged(service: &Service, change: &Change) -> (State, String) {
    let known = service.convergence.clone().unwrap_or_default();
    match known.state() {
        State::Unknown => by_counts(service, change),
        state => (state, known.message),
    }
}

/// The state of a service on an older controller, which only reports task counts and the state of the update.
fn by_counts(service: &Service, change: &Change) -> (State, String) {
    use update_status::State::{Paused, RolledBack, RollingBack, Updating};
    let update = service.update_status.clone().unwrap_or_default();
    let is_of_change = update.started_at_ms >= change.since_ms;
    let done = if is_job(service) { service.completed } else { service.running };
    match update.state() {
        Updating | RollingBack => (State::Waiting, update.message),
        Paused if is_of_change => (State::Failed, format!("the update is paused: {}", update.message)),
        // A rollback that was asked for ends with the specification that it was answered with.
        RolledBack if is_of_change && change.spec != service.spec => {
            (State::Failed, format!("the update was rolled back: {}", update.message))
        }
        _ if service.waits || done == service.wanted => (State::Converged, String::new()),
        _ => (State::Waiting, String::new()),
    }
}

/// A change of a service that is waited for.
#[derive(Debug, Clone, PartialEq)]
pub struct Change {
    /// When it was made.
    pub since_ms: u64,
    /// What it made of the service; `None` when that does not matter.
    pub spec: Option<ServiceSpec>,
}

impl Change {
    /// The change that the controller answered with this service.
    pub fn of(service: &Service) -> Self {
        Self { since_ms: service.updated_at_ms.max(service.created_at_ms), spec: service.spec.clone() }
    }

    /// Whether it has got as far as it can before a user promotes the service's canary.
    fn stops_at_canary(&self, service: &Service) -> bool {
        service.update_status.as_ref().is_some_and(|update| {
            update.awaits_promotion
                && (update.started_at_ms >= self.since_ms || service.running >= service.wanted)
        })
    }

    /// Whether somebody has changed the service again since; an automatic rollback after a failure does not count.
    fn is_overtaken(&self, service: &Service) -> bool {
        use update_status::State;
        let update = service.update_status.as_ref().map_or(State::None, UpdateStatus::state);
        let rolls_back = matches!(update, State::RollingBack | State::RolledBack | State::Paused);
        self.spec.is_some() && !is_same_spec(self.spec.as_ref(), service.spec.as_ref()) && !rolls_back
    }
}

/// Waits until the service has converged after `change`, or its canary waits for a user, and returns it.
/// A controller that restarts meanwhile is found again.
///
/// # Errors
/// [`Kind::NotConverged`], with the last log lines of its tasks as hints, when it fails or `timeout` passes;
/// [`Kind::Conflict`] when another change overtook this one.
pub async fn convergence(
    control: &mut Control,
    name: &str,
    change: &Change,
    timeout: Duration,
    mut report: impl FnMut(Progress<'_>),
) -> Result<Service, CommandError> {
    let mut waiting_for = String::new();
    let mut report = |progress: Progress<'_>| {
        progress.message.clone_into(&mut waiting_for);
        report(progress);
    };
    let watching = retry_watch(async |last_contact: &mut Instant| {
        watch(control, name, change, &mut report, last_contact).await
    });
    let outcome = tokio::time::timeout(timeout, watching).await;
    let mut error = match outcome {
        Ok(Ok(service)) => return Ok(service),
        Ok(Err(error)) => error,
        Err(_) => {
            let why = if waiting_for.is_empty() { waiting_for } else { format!(": {waiting_for}") };
            let text = format!("service {name} did not converge within {}s{why}", timeout.as_secs());
            CommandError::new(Kind::NotConverged, text)
        }
    };
    match error.kind {
        Kind::NotConverged => {
            error.hints.splice(..0, last_log_lines(control, name, change.since_ms).await);
        }
        Kind::Unavailable => {
            error.hints.push(format!("the change was accepted; check its progress:  ctl service ps {name}"));
        }
        _ => {}
    }
    Err(error)
}

fn failed(name: &str, service: &Service, reason: &str) -> CommandError {
    let error = CommandError::new(Kind::NotConverged, format!("service {name}: {reason}"));
    match service.convergence.as_ref().is_some_and(|known| known.ends) {
        true => error
            .hint("for a program that is meant to exit, create a job:  --mode replicated-job")
            .hint("to keep a shell running, give it a terminal:  --tty"),
        false => error,
    }
}

async fn watch(
    control: &mut Control,
    name: &str,
    change: &Change,
    report: &mut impl FnMut(Progress<'_>),
    last_contact: &mut Instant,
) -> Result<Service, CommandError> {
    let request = WatchServiceRequest { service: name.to_owned(), since_ms: change.since_ms };
    let mut changes = control.watch_service(request).await.map_err(connection_lost)?.into_inner();
    while let Some(WatchServiceResponse { service, .. }) = changes.message().await.map_err(connection_lost)? {
        *last_contact = Instant::now();
        let Some(service) = service else {
            return Err(CommandError::new(
                Kind::NotFound,
                format!("service {name} was removed by someone else"),
            ));
        };
        if change.is_overtaken(&service) {
            let text = format!("service {name} was changed again before this update finished");
            let next = format!("see its current state:  ctl service inspect {name}");
            return Err(CommandError::new(Kind::Conflict, text).hint(next));
        }
        let (state, message) = judged(&service, change);
        let done = if is_job(&service) { service.completed } else { service.running };
        let message = match state {
            State::Converged if done < service.wanted && !service.waits => {
                "exited, and will not be restarted".to_owned()
            }
            _ => message,
        };
        report(Progress { done: done.into(), wanted: service.wanted.into(), message: &message, log: &[] });
        match state {
            State::Converged => return Ok(service),
            State::Waiting if change.stops_at_canary(&service) => return Ok(service),
            State::Failed => return Err(failed(name, &service, &message)),
            State::Waiting | State::Unknown => {}
        }
    }
    Err(watch_ended())
}

/// Whether two specifications differ at most by steps of autoscaling.
pub(crate) fn is_same_spec(one: Option<&ServiceSpec>, other: Option<&ServiceSpec>) -> bool {
    match one.zip(other) {
        Some((one, other)) if one.autoscale.is_some() => {
            *one == ServiceSpec { replicas: one.replicas, ..other.clone() }
        }
        _ => one == other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(replicas: u32) -> Service {
        let spec = Some(ServiceSpec { replicas, ..ServiceSpec::default() });
        Service { spec, wanted: replicas, ..Service::default() }
    }

    #[test]
    fn an_older_controller_is_believed_by_its_counts_once_an_update_is_over() {
        use update_status::State::{None, Paused, RolledBack, Updating};
        let verdict = |running, state: update_status::State, asked| {
            let update_status = Some(UpdateStatus { state: state.into(), ..UpdateStatus::default() });
            judged(&Service { running, update_status, ..service(2) }, &Change::of(&service(asked))).0
        };
        assert_eq!([verdict(1, None, 2), verdict(2, Updating, 2)], [State::Waiting; 2]);
        assert_eq!([verdict(2, None, 2), verdict(2, RolledBack, 2)], [State::Converged; 2]);
        assert_eq!([verdict(2, Paused, 2), verdict(2, RolledBack, 3)], [State::Failed; 2]);
    }

    #[test]
    fn a_change_that_was_overtaken_by_another_is_not_reported_as_done() {
        let change = Change::of(&service(3));
        assert!(!change.is_overtaken(&service(3)));
        assert!(change.is_overtaken(&service(5)));
        let mut returning = service(2);
        let state = update_status::State::RollingBack.into();
        returning.update_status = Some(UpdateStatus { state, ..UpdateStatus::default() });
        assert!(!change.is_overtaken(&returning), "an automatic rollback is reported as a failure");
        let any = Change { since_ms: 0, spec: None };
        assert!(!any.is_overtaken(&service(5)));
    }
}
