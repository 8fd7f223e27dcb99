//! One move of one task, as a pure function of what it is, what is wanted, what
//! is seen and the time.
//!
//! ```text
//!  Assigned > Accepted > Preparing --prepare--> Ready > Starting --start--> Running > Complete
//!                            |                    |         |                  |       Failed
//!                            v                    |         v                  v
//!                         Rejected            (waits)     Failed     (stop) Shutdown
//! ```
//!
//! A container whose health is checked runs for its task once it is healthy, and has failed when it is unhealthy.
//! One that routes lead to runs once its ports have been tried ([`crate::ports`]), and says again when they change.
//! A task stays `Ready` while another container writes its data ([`crate::overlap`]).
//!
//! A move is either a step of the state, which is recorded and reported, or one
//! piece of work on the container. After each the supervisor looks again and
//! asks again, so an agent that starts in the middle of a task needs no other
//! path than one that was there from its beginning.

use std::net::Ipv4Addr;
use std::time::Duration;

use proto::v1::TaskState;

use crate::ports::Ports;
use crate::status::Status;

/// Between two reports of what a starting task's health check says.
const HEALTH_REPORT_INTERVAL_MS: u64 = 3_000;
/// Characters of a check's output in the status of a task that has never been healthy.
const MAX_CHECK_OUTPUT: usize = 300;

/// What the controller wants of the task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Desired {
    /// Prepared, but not started: it is to replace another one.
    Ready,
    /// Running.
    Running,
    /// Stopped; its container stays, so that its log can be read.
    Shutdown,
    /// Stopped, nothing left of it, and that reported.
    Remove,
    /// The controller does not know it any more: nothing left, nothing reported.
    Forgotten,
}

impl From<TaskState> for Desired {
    fn from(state: TaskState) -> Self {
        match state {
            state if state >= TaskState::Remove => Self::Remove,
            state if state >= TaskState::Shutdown => Self::Shutdown,
            state if state >= TaskState::Starting => Self::Running,
            _ => Self::Ready,
        }
    }
}

/// What the agent remembers of a task.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Task {
    /// The largest state that was recorded here or that the controller knows.
    pub state: TaskState,
    /// What this agent reported last.
    pub reported: Option<Status>,
    /// Until it has been healthy once, failed checks do not end it.
    pub waits_for_health: bool,
}

/// How a container ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ended {
    /// Exit code; 128 + signal when a signal killed it.
    pub code: i32,
    /// The kernel killed it for want of memory.
    pub out_of_memory: bool,
    /// What the engine knows better than the code tells: nobody saw it end.
    pub reason: Option<String>,
    /// It did not end by itself: all containers of the node were ended, or the host was restarted.
    pub taken_down: bool,
    /// Somebody on this node had sent it a signal, as `docker stop` does.
    pub was_signalled: bool,
    /// When, milliseconds since 1970.
    pub at_ms: u64,
}

/// What is known of the health of a container that runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Health {
    /// Good, or nobody checks it.
    Good,
    /// Not known yet.
    Unknown,
    /// Not known yet, and what its last check said when it failed.
    Failing(String),
    /// Bad, and what its last check said.
    Bad(String),
    /// The health check cannot find this program. The task runs as one without a check.
    Unchecked(String),
}

impl Health {
    /// Whether the task may get connections.
    pub fn is_ready(&self) -> bool {
        matches!(self, Self::Good | Self::Unchecked(_))
    }
}

/// The task's container, as seen just now.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Seen {
    /// There is none.
    #[default]
    Absent,
    /// Made, never started.
    Created,
    /// Running.
    Running {
        /// Its address, if it has one.
        address: Option<Ipv4Addr>,
        /// Its first process.
        pid: u32,
        /// Its health.
        health: Health,
    },
    /// Ended.
    Exited(Ended),
}

/// All that a move depends on beside the task itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observed {
    /// The container.
    pub container: Seen,
    /// Why preparing or starting failed, when it did.
    pub fault: Option<String>,
    /// Stopping or removing failed; not to be tried again before this time.
    pub retry_at_ms: Option<u64>,
    /// Why its container must not start yet; see [`crate::overlap::wait_reason`].
    pub wait_reason: Option<String>,
    /// The volumes of its container that its slot keeps.
    pub slot_volumes: Vec<String>,
    /// Its ports that routes lead to.
    pub ports: Ports,
}

/// The next move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Record and report this status.
    Advance(Status),
    /// Get the image if it is missing and make the container.
    Prepare,
    /// Start the container.
    Start,
    /// Stop it.
    Stop,
    /// Remove what is left of it.
    Remove,
    /// Nothing is left; drop the task.
    Forget,
    /// Nothing to do until something changes.
    Wait,
    /// Nothing to do before this time, milliseconds since 1970.
    WaitUntil(u64),
}

/// The one next move of `task`. `now` in milliseconds since 1970.
pub fn step(task: &Task, desired: Desired, observed: &Observed, now: u64) -> Action {
    let action = match desired {
        Desired::Ready | Desired::Running => up(task, desired, observed, now),
        Desired::Shutdown => down(task, observed, now),
        Desired::Remove | Desired::Forgotten => away(task, desired, observed, now),
    };
    match (action, observed.retry_at_ms) {
        (Action::Stop | Action::Remove, Some(at)) if now < at => Action::WaitUntil(at),
        (Action::Advance(status), _) => {
            // Without its container they are still the slot's.
            let known = if observed.container == Seen::Absent {
                reported_volumes(task)
            } else {
                &observed.slot_volumes
            };
            Action::Advance(Status { slot_volumes: known.to_vec(), ..status })
        }
        (action, _) => action,
    }
}

fn reported_volumes(task: &Task) -> &[String] {
    task.reported.as_ref().map_or(&[], |status| &status.slot_volumes)
}

/// Keeps the task in `state` with this message, which is reported once.
fn hold(task: &Task, state: TaskState, observed: &Observed, now: u64, message: &str) -> Action {
    let is_reported = task.reported.as_ref().is_some_and(|status| status.message == message);
    let is_current = task.state == state && is_reported && reported_volumes(task) == observed.slot_volumes;
    if is_current { Action::Wait } else { plain(state, now, message) }
}

/// It runs, and has never been healthy. It gets no connections, and whatever waits for it goes on waiting.
fn not_healthy_yet(task: &Task, health: &Health, observed: &Observed, now: u64) -> Action {
    let recent = task
        .reported
        .as_ref()
        .filter(|status| status.has_check_output && now.abs_diff(status.at_ms) < HEALTH_REPORT_INTERVAL_MS);
    match health {
        Health::Bad(output) if !task.waits_for_health => {
            let error = format!(
                "unhealthy: {}; it has never been healthy: if it needs more time to start, raise the health \
                 check's start_period",
                shorten(output)
            );
            Action::Advance(failure(TaskState::Failed, now, error))
        }
        Health::Bad(output) | Health::Failing(output) if recent.is_none() => {
            match hold(
                task,
                TaskState::Starting,
                observed,
                now,
                // That is usual while a program starts, and a whole stack trace would look like a failure.
                &format!(
                    "not healthy yet: {}",
                    shorten(output.trim_end().lines().last().unwrap_or_default())
                ),
            ) {
                Action::Advance(status) => Action::Advance(Status { has_check_output: true, ..status }),
                action => action,
            }
        }
        _ if task.state == TaskState::Starting && reported_volumes(task) == observed.slot_volumes => {
            Action::Wait
        }
        _ => plain(TaskState::Starting, now, "starting"),
    }
}

/// A long output keeps its beginning and its end, where a stack trace has its cause.
fn shorten(output: &str) -> String {
    let letters: Vec<char> = output.chars().collect();
    if letters.len() <= MAX_CHECK_OUTPUT {
        return output.to_owned();
    }

    let head = String::from_iter(&letters[..MAX_CHECK_OUTPUT / 3]);
    let tail = String::from_iter(&letters[letters.len() - 2 * MAX_CHECK_OUTPUT / 3..]);
    format!("{head} … {tail}")
}

fn has_ended(task: &Task) -> bool {
    task.state >= TaskState::Complete
}

fn plain(state: TaskState, now: u64, message: &str) -> Action {
    Action::Advance(Status::plain(state, now, message))
}

/// Towards running, or to the pause point before it.
fn up(task: &Task, desired: Desired, observed: &Observed, now: u64) -> Action {
    if has_ended(task) {
        // It was given up here or by the controller; a container of it that still runs must not.
        return match observed.container {
            Seen::Running { .. } => Action::Stop,
            _ => Action::Wait,
        };
    }
    if let Some(reason) = &observed.fault {
        let state = if task.state >= TaskState::Starting { TaskState::Failed } else { TaskState::Rejected };
        return Action::Advance(failure(state, now, reason.clone()));
    }
    if let (Seen::Created, Desired::Running, Some(reason)) =
        (&observed.container, desired, &observed.wait_reason)
        && task.state <= TaskState::Starting
    {
        return hold(task, task.state.max(TaskState::Ready), observed, now, reason);
    }
    match &observed.container {
        Seen::Absent => absent(task, now),
        Seen::Created if task.state < TaskState::Ready => plain(TaskState::Ready, now, "prepared"),
        Seen::Created if desired == Desired::Ready => Action::Wait,
        Seen::Created if task.state < TaskState::Starting => plain(TaskState::Starting, now, "starting"),
        Seen::Created if task.state == TaskState::Starting => Action::Start,
        Seen::Created => {
            let reason = "its container was lost while it ran; another took its place on this node";
            Action::Advance(failure(TaskState::Failed, now, reason.to_owned()))
        }
        Seen::Running { health, .. } if !health.is_ready() && task.state < TaskState::Running => {
            not_healthy_yet(task, health, observed, now)
        }
        Seen::Running { health: Health::Bad(said), .. } => {
            Action::Advance(failure(TaskState::Failed, now, format!("unhealthy: {said}")))
        }
        Seen::Running { address, pid, health } => running(task, observed, *address, *pid, health, now),
        Seen::Exited(ended) => Action::Advance(own_end(ended)),
    }
}

/// Reports that it runs, once, and again when its volumes or ports are others.
fn running(
    task: &Task,
    observed: &Observed,
    address: Option<Ipv4Addr>,
    pid: u32,
    health: &Health,
    now: u64,
) -> Action {
    let missing_check_program = if let Health::Unchecked(program) = health { program.as_str() } else { "" };
    let (route_ports, message) = match &observed.ports {
        Ports::Untried => return Action::Wait,
        Ports::None => (None, "running"),
        Ports::Tried { state, problem } => (Some(state), problem.as_deref().unwrap_or("running")),
    };
    let said = task.reported.as_ref();
    let has_said_ports = said.map_or(route_ports.is_none(), |said| {
        said.route_ports.as_ref() == route_ports && (route_ports.is_none() || said.message == message)
    });
    let has_said_check = said.map_or("", |said| &said.missing_check_program) == missing_check_program;
    let has_said_volumes = reported_volumes(task) == observed.slot_volumes;
    if task.state >= TaskState::Running && has_said_volumes && has_said_ports && has_said_check {
        return Action::Wait;
    }
    Action::Advance(Status {
        address: address.map(|address| address.to_string()).unwrap_or_default(),
        pid,
        route_ports: route_ports.cloned(),
        missing_check_program: missing_check_program.to_owned(),
        ..Status::plain(TaskState::Running, now, message)
    })
}

fn absent(task: &Task, now: u64) -> Action {
    match task.state {
        state if state < TaskState::Accepted => plain(TaskState::Accepted, now, "accepted"),
        state if state < TaskState::Preparing => plain(TaskState::Preparing, now, "preparing"),
        TaskState::Preparing => Action::Prepare,
        _ => Action::Advance(failure(
            TaskState::Failed,
            now,
            "its container is gone from this node".to_owned(),
        )),
    }
}

/// Stopped, with the container kept for its log.
fn down(task: &Task, observed: &Observed, now: u64) -> Action {
    match &observed.container {
        Seen::Running { .. } => Action::Stop,
        _ if has_ended(task) => Action::Wait,
        // It never ran, so there is no log to keep.
        Seen::Created => Action::Remove,
        Seen::Absent => plain(TaskState::Shutdown, now, "stopped before it was started"),
        Seen::Exited(ended) => Action::Advance(Status {
            exit_code: Some(ended.code),
            ..Status::plain(TaskState::Shutdown, ended.at_ms, "stopped")
        }),
    }
}

/// Nothing left of it; and only then reported, so that whoever sees the task
/// vanish may rely on it.
fn away(task: &Task, desired: Desired, observed: &Observed, now: u64) -> Action {
    match &observed.container {
        Seen::Running { .. } => Action::Stop,
        Seen::Created | Seen::Exited(_) => Action::Remove,
        Seen::Absent if desired == Desired::Forgotten => Action::Forget,
        Seen::Absent if has_ended(task) => Action::Wait,
        Seen::Absent => plain(TaskState::Shutdown, now, "stopped and removed"),
    }
}

fn failure(state: TaskState, at_ms: u64, error: String) -> Status {
    Status { error, ..Status::plain(state, at_ms, "") }
}

/// It ended though it was wanted running.
fn own_end(ended: &Ended) -> Status {
    let exit_code = Some(ended.code);
    if ended.taken_down {
        // Nobody's failure: another takes its place at once, however often that happens.
        let message = ended.reason.as_deref().unwrap_or("stopped with its node");
        return Status { exit_code, ..Status::plain(TaskState::Shutdown, ended.at_ms, message) };
    }
    if ended.code == 0 {
        let complete = Status::plain(TaskState::Complete, ended.at_ms, "exited with code 0");
        return Status { exit_code, was_signalled: ended.was_signalled, ..complete };
    }
    let error = match (&ended.reason, ended.code) {
        (Some(reason), _) => reason.clone(),
        _ if ended.out_of_memory => "killed: it used more memory than its limit".to_owned(),
        (None, code @ 129..=192) => format!("killed by signal {}", code - 128),
        (None, code) => format!("exited with code {code}"),
    };
    Status { exit_code, ..failure(TaskState::Failed, ended.at_ms, error) }
}

/// How long after a failed stop or removal the next try is; `failures` counts from 1.
pub fn retry_pause(failures: u32) -> Duration {
    Duration::from_millis(500 << failures.clamp(1, 6).saturating_sub(1))
}

#[cfg(test)]
mod tests;
