//! What the supervisor of an agent does: makes the moves that the task machine decides on, one per task at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::v1::{TaskAssignment, TaskState};

use super::volumes::Volume;
use super::{Agent, Container, Entry, Work, volumes};
use crate::event::Event;
use crate::queue::{MS, Time};
use crate::world::World;
use agent_task::assignment::Change;
use agent_task::machine::{self, Action, Desired, Observed, Seen, Task, retry_pause};
use agent_task::ports::Probe;
use agent_task::status::Status;

impl Entry {
    fn state(&self) -> TaskState {
        let known = self.wanted.as_ref().map_or(TaskState::New, |(task, _)| task.state());
        self.status.as_ref().map_or(known, |status| status.state.max(known))
    }

    /// Not in the controller's set any more.
    pub(super) fn disown(&mut self, id: &str) {
        let task = match self.wanted.take() {
            Some((task, _)) => task,
            None => Arc::new(TaskAssignment { task_id: id.to_owned(), ..TaskAssignment::default() }),
        };
        self.wanted = Some((task, Desired::Forgotten));
    }

    /// Whether its container runs, and a port that a route leads to has not been seen open.
    fn awaits_port(&self, container: Option<&Container>) -> bool {
        container.is_some_and(Container::is_running)
            && self.kept_running().is_some_and(|task| !self.ports.missing(task).is_empty())
    }

    /// Its assignment, unless it is to stop or has ended.
    pub(super) fn kept_running(&self) -> Option<&TaskAssignment> {
        let (task, desired) = self.wanted.as_ref()?;
        (*desired < Desired::Shutdown && self.state() <= TaskState::Running).then_some(task)
    }
}

impl Agent {
    fn want(&mut self, task: TaskAssignment, is_new_session: bool) {
        let id = task.task_id.clone();
        let heard = task.state();
        let desired = Desired::from(task.desired_state());
        let entry = self.entries.entry(id.clone()).or_default();
        entry.wanted = Some((Arc::new(task), desired));
        // What the controller has not heard was lost with the last session, and so may be volumes and ports.
        let may_be_lost = |status: &Status| {
            is_new_session
                && status.state == heard
                && heard <= TaskState::Running
                && (!status.slot_volumes.is_empty() || status.route_ports.is_some())
        };
        let is_news = |status: &&Status| status.state > heard || may_be_lost(status);
        if let Some(status) = entry.status.as_ref().filter(is_news) {
            self.waiting.insert(id, status.clone());
        }
    }

    /// The next move of a task, unless it is busy or the controller has not named it yet.
    fn next(
        &mut self,
        containers: &BTreeMap<String, Container>,
        disk: &BTreeMap<String, Volume>,
        id: &str,
        now: Time,
    ) -> Option<Action> {
        let entry = self.entries.get(id).filter(|entry| entry.busy.is_none())?;
        let (task, desired) = entry.wanted.as_ref()?;
        let container = containers.get(id);
        let seen = container.map_or(Seen::Absent, |known| known.seen.clone());
        let is_to_start = *desired == Desired::Running && seen == Seen::Created;
        let wait_reason = || {
            let for_volumes = || self.volumes.obstacle(disk, &container?.volumes, now);
            volumes::wait_reason(self, containers, task).or_else(for_volumes)
        };
        let observed = Observed {
            container: seen,
            fault: entry.fault.clone(),
            retry_at_ms: entry.retry_at_ms,
            wait_reason: if is_to_start { wait_reason() } else { None },
            slot_volumes: container.and_then(|known| volumes::anonymous(&known.task)).into_iter().collect(),
            ports: entry.ports.ports(task),
        };
        let known = Task { state: entry.state(), reported: entry.status.clone(), ..Task::default() };
        let action = machine::step(&known, *desired, &observed, now / MS);
        if observed.wait_reason.is_some() {
            self.blocked.insert(id.to_owned());
        }
        Some(action)
    }
}

impl World {
    /// The controller has said what it wants.
    pub(crate) fn assign(&mut self, host: usize, change: Change) {
        let Some(agent) = &mut self.hosts[host].agent else { return };
        let is_new_session = matches!(change, Change::Whole(_));
        let (update, gone) = match change {
            Change::Whole(update) => {
                let named: BTreeSet<&str> = update.iter().map(|task| task.task_id.as_str()).collect();
                let known = agent.entries.keys();
                let gone = known.filter(|id| !named.contains(id.as_str())).cloned().collect();
                (update, gone)
            }
            Change::Part { update, remove } => (update, remove),
        };
        // The whole message is taken in before any task moves.
        let mut changed: Vec<String> = gone;
        for id in &changed {
            if let Some(entry) = agent.entries.get_mut(id) {
                entry.disown(id);
            }
        }
        for task in update {
            changed.push(task.task_id.clone());
            agent.want(task, is_new_session);
        }
        self.report_soon(host);
        for id in changed {
            self.drive(host, &id);
        }
        self.drive_blocked(host);
    }

    /// Looks again at the tasks that wait for another container.
    pub(super) fn drive_blocked(&mut self, host: usize) {
        let Some(agent) = &mut self.hosts[host].agent else { return };
        for id in std::mem::take(&mut agent.blocked) {
            self.drive(host, &id);
        }
    }

    /// Moves one task on until it waits or works.
    pub(crate) fn drive(&mut self, host: usize, id: &str) {
        loop {
            let machine = &mut self.hosts[host];
            let (life, Some(agent)) = (machine.life, &mut machine.agent) else { return };
            let Some(action) = agent.next(&machine.containers, &machine.volumes, id, self.now) else {
                return;
            };
            let Some(entry) = agent.entries.get_mut(id) else { return };
            let work = match action {
                Action::Wait if entry.awaits_port(machine.containers.get(id)) => Work::Probe,
                Action::Wait => return,
                Action::Forget => {
                    agent.entries.remove(id);
                    agent.waiting.remove(id);
                    return;
                }
                Action::Advance(status) => {
                    agent.waiting.insert(id.to_owned(), status.clone());
                    entry.status = Some(status);
                    self.report_soon(host);
                    continue;
                }
                Action::Prepare => Work::Prepare,
                Action::Start => Work::Start,
                Action::Stop => Work::Stop,
                Action::Remove => Work::Remove,
                Action::WaitUntil(_) => Work::Pause,
            };
            entry.busy = Some(work);
            let until = entry.retry_at_ms.filter(|_| work == Work::Pause).map_or(0, |at| at * MS);
            let duration = work.duration(&mut self.rng);
            let mut at = (self.now + duration).max(until);
            if let Some(factor) =
                machine.slowness.filter(|_| matches!(work, Work::Prepare | Work::Start | Work::Remove))
            {
                at = machine.busy_until.max(self.now) + duration * factor;
                machine.busy_until = at;
            }
            self.queue.put(at, Event::Worked { host, life, task: id.to_owned(), work });
            return;
        }
    }

    /// A piece of work has ended.
    pub(crate) fn worked(&mut self, host: usize, id: &str, work: Work) {
        let Some(task) = self.assignment(host, id) else { return };
        let machine = &self.hosts[host];
        let is_ready = if work == Work::Prepare { machine.is_ready_for(&task, self.now) } else { Ok(true) };
        let entry = machine.agent.as_ref().and_then(|agent| agent.entries.get(id));
        if is_ready == Ok(false) && entry.is_some_and(|entry| entry.kept_running().is_some()) {
            let life = machine.life;
            return self
                .queue
                .put(self.now + 200 * MS, Event::Worked { host, life, task: id.to_owned(), work });
        }
        // Now and then a container does not let itself be stopped or removed at once.
        let stuck = matches!(work, Work::Stop | Work::Remove) && self.rng.percent(3);
        let result = match is_ready {
            Err(why) => Err(why),
            Ok(false) => Err("not wanted any more".to_owned()),
            Ok(true) if stuck => Err("it is busy".to_owned()),
            Ok(true) => self.effect(host, &task, work),
        };
        let now = self.now / MS;
        let Some(agent) = &mut self.hosts[host].agent else { return };
        let Some(entry) = agent.entries.get_mut(id) else { return };
        entry.busy = None;
        match (work, result) {
            (Work::Pause, _) => entry.retry_at_ms = None,
            // A program listens after a while.
            (Work::Probe, _) => {
                let (open, closed) =
                    entry.ports.missing(&task).into_iter().partition(|_| self.rng.percent(30));
                entry.ports.note(&task, Probe { open, closed, started_at_ms: now, ..Probe::default() }, now);
            }
            (Work::Prepare | Work::Start, Err(reason)) => entry.fault = Some(reason),
            (_, Err(_)) => {
                entry.failures += 1;
                let pause = retry_pause(entry.failures).as_millis();
                entry.retry_at_ms = Some(now + u64::try_from(pause).unwrap_or(u64::MAX));
            }
            (_, Ok(())) => (entry.failures, entry.retry_at_ms) = (0, None),
        }
        self.drive(host, id);
        self.drive_blocked(host);
    }

    fn assignment(&self, host: usize, id: &str) -> Option<Arc<TaskAssignment>> {
        let (task, _) = self.hosts[host].agent.as_ref()?.entries.get(id)?.wanted.as_ref()?;
        Some(Arc::clone(task))
    }

    /// The agent dies; of what it was doing, some is done. A supervisor starts it again if the host has power.
    pub(crate) fn kill_agent(&mut self, host: usize, restart: bool) {
        let machine = &mut self.hosts[host];
        let is_waiting = |task: &TaskAssignment| machine.is_ready_for(task, self.now) != Ok(true);
        let assigned =
            machine.agent.iter().flat_map(|agent| agent.entries.values()).filter_map(|it| it.wanted.as_ref());
        let waiting: BTreeSet<String> =
            assigned.filter(|(task, _)| is_waiting(task)).map(|(task, _)| task.task_id.clone()).collect();
        let Some(agent) = machine.agent.take() else { return };
        machine.asleep_until = 0;
        for (task, work) in
            agent.entries.into_values().filter_map(|entry| Some((entry.wanted?.0, entry.busy?)))
        {
            if self.rng.percent(50) && !(work == Work::Prepare && waiting.contains(&task.task_id)) {
                // Nobody is left to hear of a failure.
                let _ = self.effect(host, &task, work);
            }
        }
        if !restart {
            // No operating system is left to say goodbye.
            self.lines.values_mut().filter(|line| line.host == host).for_each(|line| line.broken = true);
        }
        self.hang_up_all(|line| line.host == host, false);
        if restart {
            self.queue.put(self.now + 500 * MS, Event::StartAgent { host });
        }
    }
}
