//! Waits for the outcome of a stack's revision. The controllers carry it out, so ending the wait changes nothing.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use proto::v1::stack_revision::State;
use proto::v1::{
    ListTasksRequest, Service, Stack, StackRevision, Task, TaskState, WatchStackRequest, convergence,
    update_status,
};
use tonic::{Code, Status};

use crate::client::Client;
use crate::connect::Stacks;
use crate::error::{CommandError, Kind};
use crate::event::Progress;
use crate::follow::{connection_lost, last_log_lines, retry_watch, watch_ended};
use crate::service::awaits_promotion;
use crate::target::Target;
use crate::view::is_job;

/// An excerpt of so many lines may have left something out.
const LONG_LOG_LINES: usize = 4;
/// The log of a failure goes into the error, unless the rollback takes longer than this.
const MAX_LOG_DELAY: Duration = Duration::from_millis(500);

/// A change of a stack that the controllers have started.
#[derive(Debug)]
pub struct Rollout {
    /// The stack's name.
    pub stack: String,
    /// The number of the revision; 0 if nothing had to change.
    pub revision: u64,
    /// The volumes that a new program writes, and that have got no snapshot.
    pub(super) without_snapshot: BTreeSet<String>,
    target: Target,
    stacks: Stacks,
    /// Of the service that made the revision fail.
    last_log_lines: Vec<String>,
    /// When those lines are reported, if the rollback has not ended by then.
    log_due: Option<Instant>,
    is_log_reported: bool,
    /// The services whose logs were reported while the revision still waited for them.
    crashing: BTreeSet<String>,
}

impl Rollout {
    pub(super) fn new(client: &Client, stacks: Stacks, stack: String, revision: u64) -> Self {
        Self {
            stack,
            revision,
            without_snapshot: BTreeSet::new(),
            target: client.target.clone(),
            stacks,
            last_log_lines: Vec::new(),
            log_due: None,
            is_log_reported: false,
            crashing: BTreeSet::new(),
        }
    }

    /// Waits until the revision is deployed or waits only for a user to promote a canary, and returns the stack.
    ///
    /// # Errors
    /// [`Kind::NotConverged`], with the last log lines of the failed tasks as hints, when it was rolled back.
    pub async fn deployed(mut self, report: impl FnMut(Progress<'_>)) -> Result<Stack, CommandError> {
        let stack = self.ended(report).await?.ok_or_else(|| self.removed())?;
        let Some(failed) = self
            .revision_in(&stack)
            .filter(|revision| !matches!(revision.state(), State::Deployed | State::Deploying))
        else {
            return Ok(stack);
        };
        let next = match failed.state() {
            _ if restores_data(failed) => {
                format!("the volumes are back at their snapshot; {}", self.see_tasks())
            }
            State::RolledBack if !failed.snapshot.is_empty() || !self.without_snapshot.is_empty() => {
                "its services were rolled back, and its data is as the deploy has left it".to_owned()
            }
            State::RolledBack => "all of it was rolled back; the stack is as it was before".to_owned(),
            _ if stack.revisions.iter().all(|revision| revision.state() != State::Deployed) => format!(
                "its services stay as they are; deploy again, or remove them:  ctl stack rm {}",
                self.stack
            ),
            _ => self.see_tasks(),
        };
        let message = format!("the deploy of {} failed: {}", self.stack, failed.message);
        let is_long = self.last_log_lines.len() >= LONG_LOG_LINES;
        let mut error = CommandError::new(Kind::NotConverged, message);

        // A long log that stands above is not repeated.
        if !(is_long && self.is_log_reported) {
            error.hints = self.last_log_lines;
        }
        if is_long {
            error = error
                .hint(format!("the whole log:  ctl stack logs --revision {} {}", self.revision, self.stack));
        }
        error = error.hint(next);
        for volume in &self.without_snapshot {
            error = error.hint(format!(
                "volume {volume} had no snapshot, so no rollback returns it; if it is damaged:  ctl backup ls --volume {volume}"
            ));
        }
        error.hints.extend(ways_back(&stack, failed));
        Err(error)
    }

    /// Waits until a cancelled revision is rolled back, and returns the stack as it runs then.
    ///
    /// # Errors
    /// [`Kind::NotConverged`] when the rollback failed.
    pub async fn rolled_back(mut self, report: impl FnMut(Progress<'_>)) -> Result<Stack, CommandError> {
        let stack = self.ended(report).await?.ok_or_else(|| self.removed())?;
        match self.revision_in(&stack).filter(|revision| revision.state() == State::Failed) {
            Some(failed) => {
                Err(CommandError::new(Kind::NotConverged, &failed.message).hint(self.see_tasks()))
            }
            None => Ok(stack),
        }
    }

    /// Waits until the revision has ended, or stopped at a canary. Returns the stack, or `None` once it is removed.
    pub async fn ended(
        &mut self,
        mut report: impl FnMut(Progress<'_>),
    ) -> Result<Option<Stack>, CommandError> {
        Box::pin(retry_watch(async |last_contact: &mut Instant| self.watch(&mut report, last_contact).await))
            .await
    }

    fn revision_in<'s>(&self, stack: &'s Stack) -> Option<&'s StackRevision> {
        stack.revisions.iter().find(|revision| revision.number == self.revision)
    }

    fn removed(&self) -> CommandError {
        CommandError::new(Kind::NotFound, format!("stack {} was removed", self.stack))
    }

    fn see_tasks(&self) -> String {
        format!("see what runs now:  ctl stack ps {}", self.stack)
    }

    async fn watch(
        &mut self,
        report: &mut impl FnMut(Progress<'_>),
        last_contact: &mut Instant,
    ) -> Result<Option<Stack>, CommandError> {
        let is_gone = |status: &Status| status.code() == Code::NotFound;
        let mut answers = match self.stacks.watch_stack(WatchStackRequest { stack: self.stack.clone() }).await
        {
            Err(status) if is_gone(&status) => return Ok(None),
            answers => answers.map_err(connection_lost)?.into_inner(),
        };
        loop {
            let due = self.log_due.unwrap_or_else(Instant::now);
            let answer = tokio::select! {
                answer = answers.message() => answer,
                () = tokio::time::sleep_until(due.into()), if self.log_due.is_some() => {
                    report(Progress { done: 0, wanted: 0, message: "", log: &self.last_log_lines });
                    self.log_due = None;
                    self.is_log_reported = true;
                    continue;
                }
            };
            *last_contact = Instant::now();
            let stack = match answer {
                Err(status) if is_gone(&status) => return Ok(None),
                answer => answer.map_err(connection_lost)?.ok_or_else(watch_ended)?.stack.unwrap_or_default(),
            };
            let Some(revision) = self.revision_in(&stack) else { return Ok(Some(stack)) };
            // At once: the rollback removes new services, and their logs with them.
            if has_failed(&stack, revision) && self.last_log_lines.is_empty() {
                self.last_log_lines = read_logs(&self.target, &stack, revision).await.unwrap_or_default();
                if !self.last_log_lines.is_empty() {
                    self.log_due = Some(Instant::now() + MAX_LOG_DELAY);
                }
            }
            let log = self.logs_of_new_crashes(&stack, revision).await;
            let message = match revision.state() {
                State::Deploying if stops_at_canary(&stack, revision) => return Ok(Some(stack)),
                State::Deploying | State::Removing => stack.progress.clone(),
                State::RollingBack if stack.progress.is_empty() => "rolling back".to_owned(),
                State::RollingBack => format!("rolling back: {}", stack.progress),
                State::Deployed | State::RolledBack | State::Failed => return Ok(Some(stack)),
            };
            if !message.is_empty() || !log.is_empty() {
                let services = || stack.services.iter();
                report(Progress {
                    done: services().map(|service| u64::from(service.running + service.completed)).sum(),
                    wanted: services().map(|service| u64::from(service.wanted)).sum(),
                    message: &message,
                    log: &log,
                });
            }
        }
    }

    /// The logs of the services that have crashed twice, and that the deploy goes on waiting for. Each is returned once.
    async fn logs_of_new_crashes(&mut self, stack: &Stack, revision: &StackRevision) -> Vec<String> {
        let mut lines = Vec::new();
        if revision.state() != State::Deploying || stack.progress.is_empty() {
            return lines;
        }

        for name in failing_services(stack, revision) {
            if !self.crashing.contains(name)
                && let Ok(mut control) = self.target.control().await
            {
                let log = last_log_lines(&mut control, name, revision.started_at_ms).await;
                if !log.is_empty() {
                    self.crashing.insert(name.clone());
                    lines.extend(log);
                }
            }
        }
        lines
    }
}

fn restores_data(revision: &StackRevision) -> bool {
    revision.differences.iter().any(|difference| difference.kind == "volume")
}

/// The commands that undo what a failed deploy has done to data.
fn ways_back(stack: &Stack, failed: &StackRevision) -> Vec<String> {
    let name = &stack.name;
    let has_own = !failed.snapshot.is_empty() && failed.restores == 0;
    let mut hints = Vec::new();

    // An earlier attempt may have damaged the data already.
    if let Some(worked) = stack.revisions.iter().rfind(|revision| revision.state() == State::Deployed)
        && let Some(first) =
            stack.revisions.iter().find(|it| it.number > worked.number && !it.snapshot.is_empty())
        && first.number != failed.number
        && !failed
            .differences
            .iter()
            .flat_map(|it| &it.details)
            .any(|detail| detail.ends_with(&first.snapshot))
    {
        hints.push(format!(
            "revision {} has failed too; to return to before that:  ctl stack rollback --data --to {} {name}",
            first.number, worked.number
        ));
    }

    if has_own && stack.revisions.iter().all(|revision| revision.state() != State::Deployed) {
        hints.push(
            "if the data was damaged before the stack was last removed, `ctl volume restore` takes an earlier snapshot; see:  ctl volume \
             snapshot ls VOLUME"
                .to_owned(),
        );
    }
    if has_own {
        let what = if hints.is_empty() {
            "to return to program and data from before it"
        } else {
            "to undo only this attempt"
        };
        hints.push(format!("{what}:  ctl stack rollback --data {name}"));
    }
    hints
}

/// A service whose update fails rolls back by itself, and only then does the revision fail.
pub(super) fn has_failed(stack: &Stack, revision: &StackRevision) -> bool {
    let mut updates = stack.services.iter().flat_map(|service| &service.update_status);

    matches!(revision.state(), State::RollingBack | State::RolledBack | State::Failed)
        || updates.any(|update| {
            update.state() == update_status::State::RollingBack
                && update.started_at_ms > revision.started_at_ms
        })
}

/// The names of the services of a revision that the controllers regard as failed.
pub(super) fn failing_services<'a>(
    stack: &'a Stack,
    revision: &'a StackRevision,
) -> impl Iterator<Item = &'a String> {
    let has_failed = |service: &&Service| {
        service.convergence.as_ref().is_some_and(|it| it.state() == convergence::State::Failed)
    };
    let names =
        stack.services.iter().filter(has_failed).flat_map(|service| &service.spec).map(|spec| &spec.name);

    names.filter(|name| revision.differences.iter().any(|difference| difference.name == **name))
}

/// Whether all that a deploy waits for is a user who promotes a canary.
fn stops_at_canary(stack: &Stack, revision: &StackRevision) -> bool {
    let is_awaited = |service: &&Service| {
        let name = service.spec.as_ref().map(|spec| &spec.name);
        service.convergence.as_ref().is_some_and(|it| it.state() == convergence::State::Waiting)
            && revision.differences.iter().any(|difference| Some(&difference.name) == name)
    };
    let mut awaited = stack.services.iter().filter(is_awaited).peekable();
    !stack.progress.is_empty() && awaited.peek().is_some() && awaited.all(awaits_promotion)
}

/// The last log lines of the service that made a revision fail; `None` if they cannot be read.
async fn read_logs(target: &Target, stack: &Stack, failed: &StackRevision) -> Option<Vec<String>> {
    let mut control = target.control().await.ok()?;
    let tasks = control.list_tasks(ListTasksRequest::default()).await.ok()?.into_inner().tasks;
    let name = &failed_service(&stack.services, &tasks, failed.started_at_ms)?.spec.as_ref()?.name;
    Some(last_log_lines(&mut control, name, failed.started_at_ms).await)
}

/// The service whose tasks since `since_ms` explain a failure best: one with a task that ended although it should run,
/// else one with a task that never became ready. Among those, one that the controllers regard as failed; then the first.
fn failed_service<'s>(services: &'s [Service], tasks: &[Task], since_ms: u64) -> Option<&'s Service> {
    let severity = |service: &Service| {
        let new = tasks.iter().filter(|task| task.service_id == service.id && task.created_at_ms >= since_ms);
        let of_task = |task: &Task| match task.state() {
            TaskState::Complete if is_job(service) => None,
            TaskState::Running => None,
            TaskState::Failed | TaskState::Rejected | TaskState::Complete => Some(2),
            TaskState::Starting | TaskState::Shutdown => Some(1),
            _ => Some(0),
        };
        let has_failed =
            service.convergence.as_ref().is_some_and(|it| it.state() == convergence::State::Failed);
        Some((new.filter_map(of_task).max()?, has_failed))
    };
    let ranked = services.iter().rev().filter_map(|service| Some((severity(service)?, service)));
    ranked.max_by_key(|(severity, _)| *severity).map(|(_, service)| service)
}

#[cfg(test)]
mod tests {
    use proto::v1::ServiceSpec;
    use proto::v1::service_spec::Mode;

    use super::*;

    fn task(service: &str, state: TaskState, created_at_ms: u64) -> Task {
        Task { service_id: service.into(), state: state.into(), created_at_ms, ..Task::default() }
    }

    fn blamed(tasks: &[Task]) -> Option<String> {
        let service = |id: &str, mode: Mode| {
            let spec = Some(ServiceSpec { mode: mode.into(), ..ServiceSpec::default() });
            Service { id: id.into(), spec, ..Service::default() }
        };
        let services = [
            service("db", Mode::Replicated),
            service("migrate", Mode::ReplicatedJob),
            service("web", Mode::Replicated),
        ];
        failed_service(&services, tasks, 100).map(|service| service.id.clone())
    }

    #[test]
    fn a_crash_explains_a_failure_better_than_a_slow_start() {
        let slow = task("db", TaskState::Starting, 100);
        assert_eq!(blamed(&[slow.clone(), task("web", TaskState::Failed, 101)]).unwrap(), "web");
        assert_eq!(blamed(&[slow.clone(), task("web", TaskState::Complete, 101)]).unwrap(), "web");
        assert_eq!(blamed(&[slow, task("web", TaskState::Running, 101)]).unwrap(), "db");
    }

    #[test]
    fn earlier_failures_completed_jobs_and_other_stacks_explain_nothing() {
        let tasks = [
            task("db", TaskState::Failed, 99),
            task("migrate", TaskState::Complete, 101),
            task("other", TaskState::Failed, 101),
        ];
        assert_eq!(blamed(&tasks), None);
    }
}
