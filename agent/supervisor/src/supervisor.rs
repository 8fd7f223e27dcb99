//! Makes the moves that [`machine::step`] decides on. One async task owns every
//! entry; work on containers runs beside it, at most one piece per task, and
//! comes back as a message. Fed by the session (what is wanted), by the engine's
//! events (what happened) and by its own work (what was done).

mod resume;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use agent_base::now_ms;
use agent_node::telemetry;
use agent_task::assignment::Change;
use agent_task::machine::{self, Action, Desired, Observed, Seen, Task, retry_pause};
use agent_task::overlap;
use agent_task::ports::{Probe, Watch};
use agent_task::status::Status;
use proto::v1::{TaskAssignment, TaskState};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, debug, info, warn};

use super::admission::Admission;
use super::work::perform;
use super::world::{Failure, World};
use crate::report::Reports;

/// Messages that may wait; the session pauses when there are more.
const QUEUE: usize = 256;
/// Between two looks at a task that waits for something of which no event tells: a plain container, or a check's output.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A message to the supervisor.
#[derive(Debug)]
enum Message {
    Assigned(Change),
    /// Something happened to the container of this task.
    Touched(String),
}

/// Where to tell the supervisor something. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Handle {
    messages: mpsc::Sender<Message>,
}

impl Handle {
    /// Passes on the controller's new assignments.
    pub async fn assign(&self, change: Change) {
        // The supervisor ends only when the agent does; then nobody needs an answer.
        let _ = self.messages.send(Message::Assigned(change)).await;
    }

    /// The container of this task was started, has exited or was removed.
    pub async fn touch(&self, task_id: String) {
        let _ = self.messages.send(Message::Touched(task_id)).await;
    }
}

/// Starts a supervisor over `world`; it adopts every task that has a container
/// there, leaves those alone until the controller was heard, and ends with `stop`.
/// If no controller is heard, it resumes the tasks that went down with the host.
pub fn start<W: World>(world: Arc<W>, reports: Reports, stop: CancellationToken) -> Handle {
    let (messages, inbox) = mpsc::channel(QUEUE);
    let entries: BTreeMap<_, _> = world.tasks().into_iter().map(|id| (id, Entry::default())).collect();
    if !entries.is_empty() {
        info!(tasks = entries.len(), "adopted the containers of tasks");
    }
    let supervisor = Supervisor {
        to_resume: resume::plan(world.as_ref()),
        has_assignments: CancellationToken::new(),
        world,
        reports,
        entries,
        work: JoinSet::new(),
        begun: BTreeMap::new(),
        probes: JoinSet::new(),
        admission: Admission::new(),
        blocked: BTreeSet::new(),
        polled: BTreeSet::new(),
    };
    tokio::spawn(supervisor.run(inbox, stop));
    Handle { messages }
}

/// One task.
#[derive(Debug, Default)]
struct Entry {
    /// None until the controller has said what it wants of an adopted task.
    wanted: Option<(Arc<TaskAssignment>, Desired)>,
    /// The last status recorded here; `None` for an adopted task.
    status: Option<Status>,
    fault: Option<Failure>,
    retry_at_ms: Option<u64>,
    failures: u32,
    /// The work under way, and what fires when a preparation or a queued start is not wanted any more.
    busy: Option<(Action, CancellationToken)>,
    /// The queue of the message that last changed what is wanted of it.
    admission: Option<Admission>,
    /// For a stack's task: its slot was given the anonymous volumes of older containers.
    has_adopted_volumes: bool,
    /// Its ports that routes lead to.
    ports: Watch,
    /// Whether they are being probed, which holds up no other work.
    is_probing: bool,
}

impl Entry {
    fn state(&self) -> TaskState {
        let known = self.wanted.as_ref().map_or(TaskState::New, |(task, _)| task.state());
        self.status.as_ref().map_or(known, |status| status.state.max(known))
    }

    /// Its assignment, unless its container is to stop or the controller has not named it yet.
    fn kept_running(&self) -> Option<&TaskAssignment> {
        let (task, desired) = self.wanted.as_ref()?;
        (*desired < Desired::Shutdown && self.state() <= TaskState::Running).then_some(task)
    }

    fn want(&mut self, task: TaskAssignment, desired: Desired) {
        if self.wanted.as_ref().is_none_or(|(_, before)| *before != desired) {
            self.admission = None;
        }
        self.wanted = Some((Arc::new(task), desired));
        if desired >= Desired::Shutdown {
            self.cancel();
        }
    }

    /// Not in the controller's set any more.
    fn disown(&mut self, id: &str) {
        let task = match self.wanted.take() {
            Some((task, _)) => Arc::unwrap_or_clone(task),
            None => TaskAssignment { task_id: id.to_owned(), ..TaskAssignment::default() },
        };
        self.want(task, Desired::Forgotten);
    }

    /// A task is prepared once, so its credentials need not be kept any longer.
    fn forget_login(&mut self) {
        if let Some((task, _)) = self.wanted.as_mut().filter(|(task, _)| task.auth.is_some()) {
            Arc::make_mut(task).auth = None;
        }
    }

    fn cancel(&self) {
        if let Some((Action::Prepare | Action::Start, cancel)) = &self.busy {
            cancel.cancel();
        }
    }
}

struct Supervisor<W> {
    world: Arc<W>,
    reports: Reports,
    entries: BTreeMap<String, Entry>,
    work: JoinSet<Result<(), Failure>>,
    /// The task and the action of each piece of work under way.
    begun: BTreeMap<tokio::task::Id, (String, Action)>,
    /// Each with the ID of its task.
    probes: JoinSet<(String, Probe)>,
    admission: Admission,
    /// Tasks that wait for another container to stop.
    blocked: BTreeSet<String>,
    /// Those, and tasks that wait to become healthy.
    polled: BTreeSet<String>,
    to_resume: resume::Plan,
    /// Fires with the first assignments.
    has_assignments: CancellationToken,
}

impl<W: World> Supervisor<W> {
    async fn run(mut self, mut inbox: mpsc::Receiver<Message>, stop: CancellationToken) {
        let mut poll = tokio::time::interval(POLL_INTERVAL);
        poll.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                _ = poll.tick(), if !self.polled.is_empty() || !self.to_resume.is_empty() => {
                    self.resume_due();
                    self.drive_all(self.polled.clone());
                }
                message = inbox.recv() => match message {
                    Some(Message::Assigned(change)) => self.assign(change).await,
                    Some(Message::Touched(id)) => self.drive(&id),
                    None => return,
                },
                Some(probed) = self.probes.join_next() => match probed {
                    Ok((id, probe)) => self.probed(&id, probe),
                    Err(error) => warn!(%error, "the probe of a task's ports ended abnormally"),
                },
                Some(done) = self.work.join_next_with_id() => {
                    let (work, result) = match done {
                        Ok((work, result)) => (work, result),
                        Err(error) => (error.id(), Err(format!("it ended abnormally: {error}").into())),
                    };
                    if let Some((id, action)) = self.begun.remove(&work) {
                        self.done(&id, &action, result);
                        if action == Action::Stop || action == Action::Start && self.is_joined(&id) {
                            self.drive_all(self.blocked.clone());
                        }
                    }
                }
            }
            if self.begun.is_empty() {
                self.reports.flush();
            }
        }
    }

    /// Takes in the whole message before any task moves, so that the order within it does not matter.
    async fn assign(&mut self, change: Change) {
        self.stop_resuming();
        let is_whole = matches!(change, Change::Whole(_));
        let (update, mut changed) = match change {
            Change::Whole(update) => {
                self.world.adopt_logs(&update);
                let named: BTreeSet<&str> = update.iter().map(|task| task.task_id.as_str()).collect();
                self.world.keep_resumable_only(&named);
                let gone = self.entries.keys().filter(|id| !named.contains(id.as_str())).cloned().collect();
                (update, gone)
            }
            Change::Part { update, remove } => (update, remove),
        };
        for id in &changed {
            self.world.set_resumable(id, false);
            if let Some(entry) = self.entries.get_mut(id) {
                entry.disown(id);
            }
        }
        let mut adopting = Vec::new();
        for task in update {
            changed.push(task.task_id.clone());
            let entry = self.want(task, is_whole);
            if let Some((task, _)) = entry.wanted.as_ref().filter(|(task, _)| task.stack.is_some())
                && entry.busy.is_none()
                && !entry.has_adopted_volumes
            {
                adopting.push(Arc::clone(task));
                entry.has_adopted_volumes = true;
            }
        }
        if !adopting.is_empty() {
            self.world.adopt_volumes(&adopting).await;
        }
        self.admission = self.admission.next_batch();
        for id in &changed {
            if let Some(entry) = self.entries.get_mut(id) {
                entry.admission.get_or_insert_with(|| self.admission.clone());
            }
            self.drive(id);
        }
    }

    fn want(&mut self, task: TaskAssignment, is_new_session: bool) -> &mut Entry {
        let id = task.task_id.clone();
        let heard = task.state();
        let desired = Desired::from(task.desired_state());
        self.world.set_resumable(&id, task.may_resume && desired == Desired::Running);
        let entry = self.entries.entry(id.clone()).or_default();
        entry.want(task, desired);
        if entry.state() > TaskState::Preparing {
            entry.forget_login();
        }
        // What the controller has not heard was lost with the last session, and so may be news within a state.
        let may_be_lost = |status: &Status| {
            let has_details =
                self.polled.contains(&id) || !status.slot_volumes.is_empty() || status.route_ports.is_some();
            is_new_session && status.state == heard && heard <= TaskState::Running && has_details
        };
        if let Some(status) =
            entry.status.as_ref().filter(|status| status.state > heard || may_be_lost(status))
        {
            self.reports.put(&id, status.clone());
        }
        entry
    }

    /// Whether a task waits to join the namespaces of this one.
    fn is_joined(&self, id: &str) -> bool {
        let waiting = self.blocked.iter().filter_map(|other| self.entries.get(other)?.kept_running());
        waiting.flat_map(|task| task.joined_tasks.values()).any(|owner| owner == id)
    }

    /// Why the container of `task` must not start yet.
    fn wait_reason(&self, task: &TaskAssignment) -> Option<String> {
        let mut writers = self.world.writers();
        let is_changing = |id: &String| {
            let busy = self.entries.get(id).and_then(|entry| entry.busy.as_ref());
            busy.is_some_and(|(action, _)| matches!(action, Action::Start | Action::Stop))
        };
        for writer in &mut writers {
            writer.is_running |= writer.task.as_ref().is_some_and(is_changing);
        }
        overlap::wait_reason(task, &writers, |id| self.entries.get(id)?.kept_running())
            .or_else(|| self.world.volume_wait_reason(task))
            .or_else(|| {
                let is_down = |id: &str| !matches!(self.world.see(id), Seen::Running { .. });
                let (service, _) = task.joined_tasks.iter().find(|(_, id)| is_down(id))?;
                Some(format!("waits for {service}, whose namespaces it joins"))
            })
    }

    /// The next move of a task, unless it is busy or the controller has not named it yet.
    fn next(&mut self, id: &str) -> Option<(Arc<TaskAssignment>, Action)> {
        self.blocked.remove(id);
        self.polled.remove(id);
        let entry = self.entries.get(id).filter(|entry| entry.busy.is_none())?;
        let (task, desired) = entry.wanted.clone()?;
        let container = self.world.see(id);
        let is_to_start = desired == Desired::Running && entry.state() <= TaskState::Starting;
        let observed = Observed {
            wait_reason: if is_to_start && container == Seen::Created {
                self.wait_reason(&task)
            } else {
                None
            },
            slot_volumes: if task.stack.is_some() { self.world.slot_volumes(&task) } else { Vec::new() },
            container,
            fault: entry.fault.as_ref().map(|fault| fault.reason.clone()),
            retry_at_ms: entry.retry_at_ms,
            ports: entry.ports.ports(&task),
        };
        let known = Task {
            state: entry.state(),
            reported: entry.status.clone(),
            waits_for_health: super::stack::waits_for_health(&task, &observed.slot_volumes),
        };
        let action = machine::step(&known, desired, &observed, now_ms());
        let is_healthy = matches!(&observed.container, Seen::Running { health, .. } if health.is_ready());
        if action == Action::Wait && is_healthy && entry.kept_running().is_some() {
            self.probe(&task);
        }
        if action == Action::Wait && is_to_start {
            self.polled.insert(id.to_owned());
            self.blocked.extend(observed.wait_reason.map(|_| id.to_owned()));
        }
        Some((task, action))
    }

    /// Begins the next probe of a task, if a port that a route leads to has not accepted a connection yet.
    fn probe(&mut self, task: &Arc<TaskAssignment>) {
        let Some(entry) = self.entries.get_mut(&task.task_id).filter(|entry| !entry.is_probing) else {
            return;
        };
        let ports = entry.ports.missing(task);
        if ports.is_empty() {
            return;
        }
        entry.is_probing = true;
        let pause = entry.ports.pause(task);
        let world = Arc::clone(&self.world);
        let task = Arc::clone(task);
        self.probes.spawn(async move {
            tokio::time::sleep(pause).await;
            (task.task_id.clone(), world.probe(&task, ports).await)
        });
    }

    fn probed(&mut self, id: &str, probe: Probe) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        entry.is_probing = false;
        if let Some((task, _)) = &entry.wanted {
            entry.ports.note(task, probe, now_ms());
        }
        self.drive(id);
    }

    /// Moves one task on until it waits or works.
    fn drive(&mut self, id: &str) {
        while let Some((task, action)) = self.next(id) {
            match action {
                Action::Wait => return,
                Action::Forget => {
                    debug!(task = id, "the task is cleaned up");
                    self.entries.remove(id);
                    self.reports.drop_task(id);
                    return;
                }
                Action::Advance(mut status) => {
                    let Some(entry) = self.entries.get_mut(id) else { return };
                    status.exit_code = status.exit_code.or_else(|| entry.fault.as_ref()?.exit_code);
                    if entry.status.as_ref().is_none_or(|last| last.state != status.state) {
                        log_status(id, &task, &status);
                    }
                    self.reports.put(id, status.clone());
                    entry.status = Some(status);
                }
                action => return self.begin(task, action),
            }
        }
    }

    fn drive_all(&mut self, ids: BTreeSet<String>) {
        for id in ids {
            self.drive(&id);
        }
    }

    /// Begins a piece of work, or a wait, which is one too: nothing else is
    /// begun for the task meanwhile.
    fn begin(&mut self, task: Arc<TaskAssignment>, action: Action) {
        let id = task.task_id.clone();
        let cancel = CancellationToken::new();
        let Some(entry) = self.entries.get_mut(&id) else { return };
        entry.busy = Some((action.clone(), cancel.clone()));
        let admission = entry.admission.as_ref().unwrap_or(&self.admission).clone();
        let span = telemetry::task_span(&action, &task);
        let work = perform(Arc::clone(&self.world), admission, task, action.clone(), cancel);
        let begun = self.work.spawn(work.instrument(span));
        self.begun.insert(begun.id(), (id, action));
    }

    fn done(&mut self, id: &str, action: &Action, result: Result<(), Failure>) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        entry.busy = None;
        if *action == Action::Prepare {
            entry.forget_login();
        }
        match (action, result) {
            (Action::WaitUntil(_), _) => entry.retry_at_ms = None,
            (Action::Prepare | Action::Start, Err(failure)) => entry.fault = Some(failure),
            (action, Err(Failure { reason, .. })) => {
                entry.failures += 1;
                let pause = retry_pause(entry.failures);
                warn!(task = id, ?action, reason, "trying again in {} ms", pause.as_millis());
                entry.retry_at_ms = Some(now_ms() + u64::try_from(pause.as_millis()).unwrap_or(u64::MAX));
            }
            (_, Ok(())) => {
                entry.failures = 0;
                entry.retry_at_ms = None;
            }
        }
        self.drive(id);
    }
}

fn log_status(id: &str, task: &TaskAssignment, status: &Status) {
    let state = status.state.as_str_name().trim_start_matches("TASK_STATE_").to_ascii_lowercase();
    let service = &task.service_name;
    let slot = task.slot;
    if status.error.is_empty() {
        info!(task = id, service, slot, "{state}");
    } else {
        warn!(task = id, service, slot, error = status.error, "{state}");
    }
}

#[cfg(test)]
mod tests;
