//! A container's life as a pure machine: a state and an event give the next state and what has to be done. No clock, no lock,
//! no kernel; `lifecycle.rs` performs the actions and tells their results as further events.
//!
//! ```text
//!            Made          Start, Launched           Exited             Erasing           Erased
//!   making ───────► created ─────────────► running ─────────► exited ──────────► removing ───────► gone
//!                                           ▲  ▲ │ Frozen       │ ▲
//!                                           │  │ ▼              │ │ Stop, Kill
//!                                           │ paused            ▼ │
//!                                           └────────────── restarting  (its policy wants it back)
//!                                             RestartDue, Launched
//! ```
//!
//! The whole table of transitions is in `life/transitions.txt`, which a test keeps true.

use agent_runtime::keeper::Exit;
use serde::{Deserialize, Serialize};

use super::restart::{self, End, RestartPolicy, Restarts};
use super::{ContainerEventKind, StopOptions};
use crate::records::Durability;
use crate::state::ContainerState;

#[cfg(test)]
mod tests;

/// The signal that cannot be caught.
pub(crate) const SIGKILL: i32 = 9;

/// How far a container has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Phase {
    /// Being made: rolled back when found at start.
    #[default]
    Making,
    /// Made.
    Created,
    /// Was started; whether it still runs, the keeper knows.
    Started,
    /// Has exited.
    Exited,
    /// Being removed: finished when found at start.
    Removing,
}

/// Who asked for a start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Starter {
    User,
    Policy,
}

/// The state. What is not serialised is the kernel's or the keeper's to remember, or ends with the agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Life {
    pub(crate) phase: Phase,
    pub(crate) started_at_ms: Option<u64>,
    pub(crate) exit: Option<Exit>,
    pub(crate) error: Option<String>,
    /// What a shell would exit with, if the last start failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) failed_start_code: Option<i32>,
    /// Its last end was that of its engine or of the host.
    #[serde(default)]
    pub(crate) taken_down: bool,
    #[serde(default)]
    pub(crate) restarts: Restarts,
    /// Its first process, while there is one.
    #[serde(skip)]
    pub(crate) pid: Option<i32>,
    /// Nothing of it is left.
    #[serde(skip)]
    pub(crate) removed: bool,
    #[serde(skip)]
    paused: bool,
    /// A start is under way.
    #[serde(skip)]
    starting: Option<Starter>,
    /// It is being stopped because it is unhealthy: that is a failure, whatever its exit code.
    #[serde(skip)]
    failing: bool,
    /// A signal was sent to it in its present or last run.
    #[serde(skip)]
    pub(super) was_signalled: bool,
    /// A user restarts it, so it stays even if it removes itself at its end.
    #[serde(skip)]
    pub(super) restarting: bool,
}

/// What the machine needs to know beside its state.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Facts {
    pub(crate) policy: RestartPolicy,
    pub(crate) auto_remove: bool,
    pub(crate) stop_signal: i32,
    /// The engine is shutting down.
    pub(crate) closing: bool,
    pub(crate) now_ms: u64,
}

/// What is asked of a container, or happens to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Event {
    /// Its directories and volumes exist.
    Made,
    /// A user starts it.
    Start,
    /// The timer for the restart that was due at this time has run out.
    RestartDue(u64),
    /// Its program runs, as this process.
    Launched(i32),
    /// It could not be started, for this reason and with this exit code.
    LaunchFailed(String, i32),
    /// A user stops it.
    Stop(StopOptions),
    /// A user sends it a signal.
    Kill(i32),
    /// Its health check has given up on it.
    Unhealthy,
    /// The engine shuts down and takes its containers along.
    Shutdown,
    /// The keeper reports its end.
    Exited(Exit),
    /// A user pauses it.
    Pause,
    /// A user unpauses it.
    Unpause,
    /// Its cgroup has been frozen, or thawed.
    Frozen(bool),
    /// A user's restart begins, or is over.
    Restarting(bool),
    /// Its restart policy has been changed.
    PolicyChanged,
    /// A user removes it; this only sees to it that it does not run.
    Remove { force: bool },
    /// It is to be erased unless it runs, by somebody who holds its `work` lock.
    Discard,
    /// Its removal begins.
    Erasing,
    /// Nothing of it is left.
    Erased,
    /// A new engine finds it running.
    Adopted { pid: i32, paused: bool },
    /// A new engine finds that it ended unobserved, with its keeper or with the host.
    Lost { reason: &'static str, with_host: bool },
    /// A new engine has recovered all containers.
    Opened,
}

/// What has to be done, in this order; the first that fails ends the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    /// Writes its record.
    Save(Durability),
    /// Tells listeners.
    Announce(ContainerEventKind),
    /// Tells listeners that it has, or no longer has, its networks and volumes.
    AnnounceAttached(bool),
    /// Starts its program; followed by [`Event::Launched`] or [`Event::LaunchFailed`].
    Launch,
    /// Waits for the start that is under way, and tells this event again.
    Retry(Event),
    /// Runs its health checks for as long as it runs.
    WatchHealth,
    /// Sends its output to its log collector.
    CollectLogs,
    /// Sends a signal.
    Signal(i32),
    /// Sends its stop signal and, after its grace period, SIGKILL; waits for its end.
    Terminate(StopOptions),
    /// Sends SIGKILL, and waits for its end.
    KillAndWait,
    /// Freezes or thaws its cgroup; followed by [`Event::Frozen`].
    Freeze(bool),
    /// Takes away what only a running container needs. With `lazily` nobody waits for the kernel to delete its network.
    TearDown { lazily: bool },
    /// Closes the streams of those who wait for its start.
    CloseAttachments,
    /// Sets the timer for [`Event::RestartDue`].
    Schedule(u64),
    /// Removes all that is left of it; with [`Event::Erasing`] and [`Event::Erased`].
    Erase,
}

/// Why an event does not fit the state, which stays as it was.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// It has been removed.
    Gone,
    /// What to tell the user, after the state's name.
    State(&'static str),
}

type Step = Result<Vec<Action>, Refusal>;

impl Life {
    /// As users see it.
    pub(crate) fn state(&self) -> ContainerState {
        match self.phase {
            Phase::Making | Phase::Created => ContainerState::Created,
            Phase::Started if self.paused => ContainerState::Paused,
            Phase::Started => ContainerState::Running,
            Phase::Exited if self.restarts.due_at_ms.is_some() => ContainerState::Restarting,
            Phase::Exited | Phase::Removing => ContainerState::Exited,
        }
    }

    /// Whether a start is under way.
    pub(crate) fn is_starting(&self) -> bool {
        self.starting.is_some()
    }

    /// Whether its next end, or the last, is followed by its removal.
    pub(crate) fn leaves(&self, auto_remove: bool) -> bool {
        auto_remove && !self.restarting
    }

    /// Whether this end is news. The same one may be told twice: by the keeper's list and by its event.
    pub(crate) fn is_news(&self, exit: &Exit) -> bool {
        let is_known = self.phase == Phase::Exited && self.exit.as_ref() == Some(exit);
        self.phase != Phase::Removing && !is_known
    }

    /// The one way in which the state changes.
    pub(crate) fn step(&mut self, event: Event, facts: &Facts) -> Step {
        let state = self.state();
        match event {
            Event::Stop(_) | Event::Kill(_) | Event::Shutdown if self.is_starting() => {
                return Ok(vec![Action::Retry(event)]);
            }
            Event::Start => return self.start(),
            Event::RestartDue(due) => return Ok(self.restart(due, facts)),
            Event::Launched(pid) => return Ok(self.launched(pid, facts)),
            Event::LaunchFailed(reason, code) => return Ok(self.launch_failed(reason, code, facts)),
            Event::Stop(options) => return self.stop(options, facts),
            Event::Kill(signal) => return self.kill(signal, facts),
            Event::Exited(exit) => return Ok(self.exited(exit, facts)),
            Event::Pause | Event::Unpause => return freeze(event == Event::Pause, state),
            Event::Opened => return Ok(self.opened(facts)),
            Event::Unhealthy | Event::Shutdown | Event::Remove { .. } if !state.is_alive() => {}
            Event::Unhealthy => {
                self.failing = true;
                return Ok(vec![Action::Terminate(StopOptions::default())]);
            }
            // Not as if by a user: what its policy keeps running comes back with the engine.
            Event::Shutdown => {
                (self.error, self.taken_down) = (Some("it was stopped with its engine".to_owned()), true);
                return Ok(vec![Action::Terminate(StopOptions::default())]);
            }
            Event::Remove { force: false } => {
                return Err(Refusal::State("stop it first, or remove it with --force"));
            }
            Event::Remove { force: true } => {
                self.restarts.stopped = true;
                return Ok(vec![Action::KillAndWait]);
            }
            Event::Discard if self.removed || state.is_alive() => {}
            Event::Discard => return Ok(vec![Action::TearDown { lazily: false }, Action::Erase]),
            Event::Made => self.phase = Phase::Created,
            Event::Frozen(frozen) => self.paused = frozen && state.is_alive(),
            Event::Restarting(restarting) => self.restarting = restarting,
            Event::PolicyChanged => {
                self.restarts.due_at_ms =
                    self.restarts.due_at_ms.filter(|_| facts.policy != RestartPolicy::No);
            }
            Event::Erasing => (self.phase, self.restarts.due_at_ms) = (Phase::Removing, None),
            Event::Erased => self.removed = true,
            Event::Adopted { pid, paused } => {
                (self.phase, self.exit, self.restarts.due_at_ms) = (Phase::Started, None, None);
                (self.pid, self.paused) = (Some(pid), paused);
                self.failed_start_code = None;
                self.started_at_ms.get_or_insert(facts.now_ms);
                return Ok(vec![Action::WatchHealth, Action::Save(Durability::Volatile)]);
            }
            Event::Lost { reason, with_host } => {
                (self.error, self.taken_down) = (Some(reason.to_owned()), with_host);
            }
        }
        Ok(Vec::new())
    }

    fn start(&mut self) -> Step {
        match self.phase {
            _ if self.removed => return Err(Refusal::Gone),
            Phase::Started if self.paused => return Err(Refusal::State("unpause it instead")),
            Phase::Started => return Err(Refusal::State("it is already running")),
            Phase::Making | Phase::Removing => return Err(Refusal::State("it is being created or removed")),
            Phase::Created | Phase::Exited => self.starting = Some(Starter::User),
        }
        // What its policy did before does not count any more. A crash must not bring back that it is to stay stopped.
        let past = std::mem::take(&mut self.restarts);
        let durability = if past.stopped { Durability::Synced } else { Durability::Volatile };
        let save = (past != Restarts::default()).then_some(Action::Save(durability));
        Ok(save.into_iter().chain([Action::Launch]).collect())
    }

    /// A start, stop or removal since the timer was set makes it come to nothing.
    fn restart(&mut self, due: u64, facts: &Facts) -> Vec<Action> {
        if self.phase != Phase::Exited || self.restarts.due_at_ms != Some(due) || facts.closing {
            return Vec::new();
        }
        self.starting = Some(Starter::Policy);
        vec![Action::Launch]
    }

    fn launched(&mut self, pid: i32, facts: &Facts) -> Vec<Action> {
        *self = Life {
            phase: Phase::Started,
            started_at_ms: Some(facts.now_ms),
            restarts: Restarts { due_at_ms: None, ..self.restarts.clone() },
            pid: Some(pid),
            restarting: self.restarting,
            ..Life::default()
        };
        vec![
            Action::AnnounceAttached(true),
            Action::Announce(ContainerEventKind::Started),
            Action::WatchHealth,
            Action::CollectLogs,
            // What the keeper holds decides at the next start of the engine, not this.
            Action::Save(Durability::Volatile),
        ]
    }

    fn launch_failed(&mut self, reason: String, code: i32, facts: &Facts) -> Vec<Action> {
        self.error = Some(reason);
        self.failed_start_code = Some(code);
        let mut actions = vec![Action::TearDown { lazily: false }];
        match self.starting.take() {
            Some(Starter::Policy) => {
                self.taken_down = false;
                actions.extend(self.follow_policy(End { failed: true, ran_ms: 0 }, facts));
            }
            _ if facts.auto_remove => actions.push(Action::Erase),
            _ => actions.extend([Action::CloseAttachments, Action::Save(Durability::Volatile)]),
        }
        actions
    }

    fn stop(&mut self, options: StopOptions, facts: &Facts) -> Step {
        let state = self.state();
        if state == ContainerState::Created {
            return Err(Refusal::State("only a running container can be stopped"));
        }
        let mut actions = Vec::from_iter(self.keep_stopped(facts));
        if state.is_alive() {
            actions.extend([Action::Terminate(options), Action::Announce(ContainerEventKind::Stopped)]);
        }
        Ok(actions)
    }

    /// SIGKILL is answered with the end it brings, so that whatever follows finds the container ended; what other signals
    /// bring about is the program's to decide.
    fn kill(&mut self, signal: i32, facts: &Facts) -> Step {
        let state = self.state();
        let is_to_end = signal == SIGKILL || signal == facts.stop_signal;
        let send = match state {
            ContainerState::Restarting if is_to_end => None,
            _ if !state.is_alive() => {
                return Err(Refusal::State("only a running container can be sent a signal"));
            }
            _ if signal == SIGKILL => Some(Action::KillAndWait),
            _ => Some(Action::Signal(signal)),
        };
        let save = if is_to_end { self.keep_stopped(facts) } else { None };
        Ok(save.into_iter().chain(send).collect())
    }

    /// A user has ended it: its policy must not start it again, and does not after a crash of the agent either.
    fn keep_stopped(&mut self, facts: &Facts) -> Option<Action> {
        if facts.policy == RestartPolicy::No || self.restarts.stopped {
            return None;
        }
        (self.restarts.stopped, self.restarts.due_at_ms) = (true, None);
        Some(Action::Save(Durability::Synced))
    }

    fn exited(&mut self, exit: Exit, facts: &Facts) -> Vec<Action> {
        if !self.is_news(&exit) {
            return Vec::new();
        }
        let ran_ms = exit.at_ms.saturating_sub(self.started_at_ms.unwrap_or(exit.at_ms));
        let end = End { failed: exit.code != 0 || self.failing, ran_ms };
        (self.phase, self.exit, self.pid, self.paused) = (Phase::Exited, Some(exit.clone()), None, false);
        let leaves = self.leaves(facts.auto_remove);
        let mut actions =
            Vec::from_iter(exit.oom_killed.then_some(Action::Announce(ContainerEventKind::OutOfMemory)));
        actions.extend([
            Action::Announce(ContainerEventKind::Exited(exit)),
            Action::AnnounceAttached(false),
            Action::TearDown { lazily: leaves },
        ]);
        actions.extend(if leaves { vec![Action::Erase] } else { self.follow_policy(end, facts) });
        actions
    }

    /// An end while the engine shuts down is nobody's failure.
    fn follow_policy(&mut self, end: End, facts: &Facts) -> Vec<Action> {
        if !facts.closing {
            self.restarts = restart::after_end(facts.policy, &self.restarts, end, facts.now_ms);
        }
        // Whoever wants it running again must find that in the record, whatever is killed meanwhile.
        let durability =
            if facts.policy == RestartPolicy::No { Durability::Volatile } else { Durability::Synced };
        self.restarts.due_at_ms.map(Action::Schedule).into_iter().chain([Action::Save(durability)]).collect()
    }

    fn opened(&mut self, facts: &Facts) -> Vec<Action> {
        if self.phase != Phase::Exited {
            return Vec::new();
        }
        let now = restart::at_open(facts.policy, &self.restarts, self.taken_down, facts.now_ms);
        let save = (now != self.restarts).then_some(Action::Save(Durability::Volatile));
        self.restarts = now;
        save.into_iter().chain(self.restarts.due_at_ms.map(Action::Schedule)).collect()
    }
}

fn freeze(wanted: bool, state: ContainerState) -> Step {
    match (wanted, state) {
        (true, ContainerState::Running) | (false, ContainerState::Paused) => Ok(vec![Action::Freeze(wanted)]),
        (true, ContainerState::Paused) => Err(Refusal::State("it is already paused")),
        (true, _) => Err(Refusal::State("only a running container can be paused")),
        (false, _) => Err(Refusal::State("only a paused container can be unpaused")),
    }
}
