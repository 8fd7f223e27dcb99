//! Whether a service has become what a change asked for, is on its way, or will not get there by itself. Controllers decide
//! this once for everybody who waits: `ctl`, a page, a program.

use std::{collections::BTreeMap, time::Duration};

use crate::{
    ids::ServiceId,
    object::{Desired, Service, Task, TaskState, UpdateState},
    reconcile::{View, restart},
    routes::PortState,
    state::State,
    time::Timestamp,
};

/// So many failed tasks in one slot are a failure of the change.
const TRIES: usize = 2;
/// New tasks have to run for so long: many a program ends as soon as it has read its arguments.
const STEADY: Duration = Duration::from_secs(1);
/// A task that ran for so long did some work. Well above [`STEADY`], since reports may be late.
const WORKED: Duration = Duration::from_secs(5);

/// How far a service is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Convergence {
    /// On its way.
    Waiting {
        /// What for, as far as that is known.
        message: String,
        /// When time alone may make it converge.
        until: Option<Timestamp>,
    },
    /// Its tasks are as wanted.
    Converged,
    /// It will not get there by itself soon.
    Failed {
        /// Why.
        reason: String,
        /// Whether its program ends by itself with exit code 0, though it is to go on running.
        ends: bool,
    },
}

impl Convergence {
    fn waiting(message: impl Into<String>) -> Self {
        Self::Waiting { message: message.into(), until: None }
    }

    fn failed(reason: String) -> Self {
        Self::Failed { reason, ends: false }
    }
}

/// How far the change is that was made to the service at `since`. What failed before does not count.
#[must_use]
pub fn convergence(state: &State, service: &Service, since: Timestamp, now: Timestamp) -> Convergence {
    let update = &service.update;
    match update.state {
        // Who asked for the way back made the change at the moment in which it began.
        UpdateState::RolledBack if update.started_at > since => {
            return Convergence::failed(format!("the update was rolled back: {}", update.message));
        }
        UpdateState::Paused if update.started_at >= since => {
            return Convergence::failed(format!("the update is paused: {}", update.message));
        }
        UpdateState::RollingBack => {
            return Convergence::waiting(format!("rolling back: {}", update.message));
        }
        UpdateState::Updating => {
            let stage = service.canary_stage();
            return Change::of(state, service, since).waiting(stage.as_deref().unwrap_or("replacing tasks"));
        }
        _ => {}
    }
    if service.waits {
        return Convergence::Converged;
    }
    let change = Change::of(state, service, since);
    if service.run_ended && service.run_timed_out && service.revised_at >= since {
        return Convergence::failed("its run was stopped at its time limit".to_owned());
    }
    if service.run_ended && !change.job_is_done() {
        return change.failure().unwrap_or(Convergence::Converged);
    }
    let is_done = if service.spec.mode.is_job() { change.job_is_done() } else { change.runs() };
    if let Some(verdict) = is_done.then(|| change.closed_port()).flatten() {
        return verdict;
    }
    // Another controller may have written the times, by a clock that is ahead of this one's.
    let is_near = |at: &Timestamp| *at > now && at.since(now) <= STEADY;
    match change.steady_at().filter(is_near) {
        Some(at) if is_done => Convergence::Waiting { message: String::new(), until: Some(at) },
        _ if is_done => Convergence::Converged,
        _ => change.failure().unwrap_or_else(|| change.waiting("")),
    }
}

/// Whether a task of the service has worked for a while: then nobody should remove the service for having failed to start.
#[must_use]
pub fn has_worked(state: &State, service: &ServiceId, now: Timestamp) -> bool {
    state.tasks_of_service(service).any(|task| {
        let until = if task.state == TaskState::Running { now } else { task.since };
        task.running_since.is_some_and(|running| until.since(running) >= WORKED)
    })
}

/// A change, with the tasks that the service has now.
struct Change<'a> {
    state: &'a State,
    service: &'a Service,
    since: Timestamp,
    tasks: Vec<&'a Task>,
    slots: usize,
}

impl<'a> Change<'a> {
    fn of(state: &'a State, service: &'a Service, since: Timestamp) -> Self {
        let tasks = state.tasks_of_service(&service.id).map(AsRef::as_ref).collect();
        let slots = View::of(state, &service.id).slot_numbers().count();
        Self { state, service, since, tasks, slots }
    }

    fn is_new(&self, task: &Task) -> bool {
        // A task that was planned just before the change gets the new revision. Only jobs never reuse a revision's number.
        let is_of_new_run = self.service.spec.mode.is_job()
            && self.service.revised_at >= self.since
            && task.spec_version == self.service.spec_version;
        task.created_at >= self.since || is_of_new_run
    }

    fn is_running(&self, task: &Task) -> bool {
        task.state == TaskState::Running && !self.state.is_lost(task)
    }

    /// Whether no other task is to follow one that has ended.
    fn is_last(&self, task: &Task) -> bool {
        task.desired <= Desired::Running && restart::retry_at(self.service, task).is_none()
    }

    fn job_is_done(&self) -> bool {
        let is_done = |task: &&&Task| {
            task.state == TaskState::Complete && task.spec_version == self.service.spec_version
        };
        self.tasks.iter().filter(is_done).count() == self.slots
    }

    /// Whether each slot has its task, and no other task is still leaving.
    fn runs(&self) -> bool {
        let wanted = || self.tasks.iter().filter(|task| task.desired <= Desired::Running);
        let is_leaving = |task: &&Task| {
            (task.desired > Desired::Running || task.moves)
                && !task.state.is_finished()
                && !self.state.is_lost(task)
        };
        let running = wanted().filter(|task| self.is_running(task)).count();
        let ended = wanted().filter(|task| task.state == TaskState::Complete && self.is_last(task)).count();
        running + ended == self.slots
            && wanted().count() == running + ended
            && !self.tasks.iter().any(is_leaving)
    }

    /// `None` once all running tasks accept connections for the service's routes.
    fn closed_port(&self) -> Option<Convergence> {
        let running = || self.tasks.iter().filter(|task| task.is_wanted() && self.is_running(task));
        let first = |wanted: PortState| running().find(|task| self.state.port_state(task) == wanted);
        if running().any(|task| self.state.has_unchecked_port(task)) {
            return Some(Convergence::waiting("checking the ports of its routes"));
        }
        match first(PortState::TimedOut) {
            Some(task) => Some(Convergence::failed(format!("its route leads nowhere: {}", task.message))),
            None => first(PortState::Awaited).map(|task| Convergence::waiting(&task.message)),
        }
    }

    /// When its new tasks have run for long enough. `None` where tasks that ran before prove the program, or an update has
    /// monitored it for longer.
    fn steady_at(&self) -> Option<Timestamp> {
        let update = &self.service.update;
        let is_monitored = update.state != UpdateState::None && update.started_at >= self.since;
        let is_proven = self.tasks.iter().any(|task| !self.is_new(task) && self.is_running(task));
        if is_monitored || is_proven || self.service.spec.mode.is_job() {
            return None;
        }
        let new = self.tasks.iter().filter(|task| self.is_new(task) && self.is_running(task));
        new.filter_map(|task| task.running_since).max().map(|last| last.plus(STEADY))
    }

    /// What its newest task says, or what went wrong since the change.
    fn waiting(&self, otherwise: &str) -> Convergence {
        let is_coming = |task: &&&Task| {
            task.desired <= Desired::Running
                && (task.state < TaskState::Running || self.state.port_state(task) == PortState::Awaited)
        };
        let newest = self.tasks.iter().filter(is_coming).max_by_key(|task| task.since);
        let failed = self.tasks.iter().filter(|task| !task.error.is_empty() && task.since >= self.since);
        let failed = failed.max_by_key(|task| task.since);
        Convergence::waiting(match (newest, failed) {
            (Some(task), _) if !task.message.is_empty() => &task.message,
            (Some(_), Some(failed)) => &failed.error,
            _ => otherwise,
        })
    }

    /// The error of a slot that has no running task and failed [`TRIES`] times, or for good.
    fn failure(&self) -> Option<Convergence> {
        let mut slots: BTreeMap<u32, Vec<&Task>> = BTreeMap::new();
        for task in self.tasks.iter().filter(|task| self.is_new(task)) {
            slots.entry(task.slot).or_default().push(task);
        }
        slots.values().find_map(|slot| {
            let runs = slot.iter().any(|task| self.is_running(task));
            let failed: Vec<&&Task> = slot.iter().filter(|task| self.has_failed(task)).collect();
            let last = failed.iter().max_by_key(|task| task.since)?;
            (!runs && (failed.len() >= TRIES || self.is_last(last))).then(|| self.reason(last))
        })
    }

    /// Unless it is a job, a program that ends with success is a failure too.
    fn has_failed(&self, task: &Task) -> bool {
        match task.state {
            TaskState::Failed | TaskState::Rejected => true,
            TaskState::Complete => !self.service.spec.mode.is_job() && !task.is_done,
            _ => false,
        }
    }

    fn reason(&self, task: &Task) -> Convergence {
        let reason = match (task.error.is_empty(), task.exit_code) {
            (true, Some(0)) => {
                let reason = "its program exited with code 0, but a service is expected to keep running";
                return Convergence::Failed { reason: reason.to_owned(), ends: true };
            }
            (false, _) => task.error.clone(),
            (true, Some(code)) => format!("the container exited with code {code}"),
            (true, None) => "the task failed".to_owned(),
        };
        // An agent's error is about its own host, which is one of many.
        let node = task.node.and_then(|id| self.state.node(&id)).filter(|_| !task.error.is_empty());
        Convergence::failed(match node {
            Some(node) => format!("node {}: {reason}", node.name),
            None => reason,
        })
    }
}
