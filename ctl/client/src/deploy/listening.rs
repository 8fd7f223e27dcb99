//! After a deploy, waits for the services with published ports that do not listen yet. Without a health check or a route, nothing
//! else tells a program that starts slowly from one that is about to crash.

use std::time::{Duration, Instant};

use proto::v1::stack_revision::State;
use proto::v1::{ExplainAddressesRequest, ListTasksRequest, Stack, StackRevision, TaskState};

use super::report::changed_services;
use crate::error::{CommandError, Kind};
use crate::event::Progress;
use crate::follow::last_log_lines;
use crate::target::Target;

/// Some programs never listen on a port that their file publishes.
const MAX_WAIT: Duration = Duration::from_secs(15);

/// Returns why the stack's addresses may not answer; nothing if it has none, or the controllers are too old to know.
///
/// # Errors
/// [`Kind::NotConverged`] if a service of this revision crashes before it listens.
pub async fn until_listening(
    target: &Target,
    stack: &Stack,
    revision: u64,
    mut report: impl FnMut(Progress<'_>),
) -> Result<Vec<String>, CommandError> {
    if crate::view::stack::addresses(stack).is_empty() {
        return Ok(Vec::new());
    }
    let Ok(mut status) = target.status().await else { return Ok(Vec::new()) };

    let services: Vec<String> =
        stack.services.iter().filter_map(|service| Some(service.spec.as_ref()?.name.clone())).collect();
    let revision = stack.revisions.iter().find(|known| known.number == revision);
    let changed = revision.into_iter().flat_map(|revision| changed_services(stack, revision));
    let changed: Vec<&String> = changed.flat_map(|service| &service.spec).map(|spec| &spec.name).collect();

    let began = Instant::now();
    let mut awaited: Vec<String> = Vec::new();
    loop {
        // It takes a second while a port is closed.
        let answer = status.explain_addresses(ExplainAddressesRequest { services: services.clone() }).await;
        let Ok(answer) = answer.map(tonic::Response::into_inner) else { return Ok(Vec::new()) };

        if let Some(revision) = revision
            && let Some(crash) = first_crash(target, &awaited, revision).await
        {
            return judge(stack, revision, crash, &mut report);
        }
        awaited = answer.not_listening.into_iter().filter(|name| changed.contains(&name)).collect();
        if awaited.is_empty() || began.elapsed() > MAX_WAIT {
            return Ok(answer.warnings);
        }

        let wanted = stack.services.iter().map(|service| u64::from(service.wanted)).sum();
        let message = format!("{}: started, and not listening yet", awaited.join(", "));
        report(Progress { done: wanted, wanted, message: &message, log: &[] });
    }
}

struct Crash {
    service: String,
    reason: String,
    log: Vec<String>,
}

async fn first_crash(target: &Target, services: &[String], revision: &StackRevision) -> Option<Crash> {
    for service in services {
        let mut control = target.control().await.ok()?;
        let request = ListTasksRequest { service: service.clone(), ..ListTasksRequest::default() };
        let mut tasks = control.list_tasks(request).await.ok()?.into_inner().tasks;

        tasks
            .retain(|task| task.created_at_ms >= revision.started_at_ms && task.state() == TaskState::Failed);
        if let Some(task) = tasks.into_iter().max_by_key(|task| task.created_at_ms) {
            let log = last_log_lines(&mut control, service, task.created_at_ms).await;
            return Some(Crash { service: service.clone(), reason: task.error, log });
        }
    }
    None
}

/// A crash is only a warning if other services have started too: a database without a health check may still be initialising.
fn judge(
    stack: &Stack,
    revision: &StackRevision,
    Crash { service, reason, log }: Crash,
    report: &mut impl FnMut(Progress<'_>),
) -> Result<Vec<String>, CommandError> {
    let name = &stack.name;
    let crash = format!("{service} has crashed before it listened, and is restarted: {reason}");

    if changed_services(stack, revision).count() > 1 {
        report(Progress { done: 0, wanted: 0, message: "", log: &log });
        return Ok(vec![format!("{crash}; unless it only waits for another service, deploy a correction")]);
    }

    let mut error = CommandError::new(Kind::NotConverged, format!("stack {name} is deployed, but {crash}"));
    error.hints = log;
    if stack.revisions.iter().filter(|earlier| earlier.state() == State::Deployed).count() > 1 {
        error = error.hint(format!("to go back:  ctl stack rollback {name}"));
    }
    Err(error)
}
