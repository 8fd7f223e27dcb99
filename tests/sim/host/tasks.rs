//! What the supervisor of an agent does: makes the moves that the task machine decides on, one per task at a time.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::v1::{TaskAssignment, TaskState};

use super::{Entry, Work};
use crate::event::Event;
use crate::queue::MS;
use crate::world::World;
use agent_task::assignment::Change;
use agent_task::machine::{self, Action, Desired, Observed, Seen, Task, retry_pause};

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
}

impl World {
    /// The controller has said what it wants.
    pub(crate) fn assign(&mut self, host: usize, change: Change) {
        let Some(agent) = &mut self.hosts[host].agent else { return };
        let (update, gone) = match change {
            Change::Whole(update) => {
                let named: BTreeSet<&str> = update.iter().map(|task| task.task_id.as_str()).collect();
                let known = agent.entries.keys();
                let gone = known.filter(|id| !named.contains(id.as_str())).cloned().collect();
                (update, gone)
            }
            Change::Part { update, remove } => (update, remove),
        };
        for id in gone {
            if let Some(entry) = self.hosts[host].agent.as_mut().and_then(|agent| agent.entries.get_mut(&id))
            {
                entry.disown(&id);
                self.drive(host, &id);
            }
        }
        for task in update {
            self.want(host, task);
        }
    }

    fn want(&mut self, host: usize, task: TaskAssignment) {
        let Some(agent) = &mut self.hosts[host].agent else { return };
        let (id, heard) = (task.task_id.clone(), task.state());
        let desired = Desired::from(task.desired_state());
        let entry = agent.entries.entry(id.clone()).or_default();
        entry.wanted = Some((Arc::new(task), desired));
        // What the controller has not heard was lost with the last session.
        if let Some(status) = entry.status.as_ref().filter(|status| status.state > heard) {
            agent.waiting.insert(id.clone(), status.clone());
        }
        self.report_soon(host);
        self.drive(host, &id);
    }

    /// Moves one task on until it waits or works.
    pub(crate) fn drive(&mut self, host: usize, id: &str) {
        let now = self.now / MS;
        loop {
            let machine = &mut self.hosts[host];
            let (life, Some(agent)) = (machine.life, &mut machine.agent) else { return };
            let Some(entry) = agent.entries.get_mut(id).filter(|entry| entry.busy.is_none()) else { return };
            let Some((_, desired)) = entry.wanted.clone() else { return };
            let container = machine.containers.get(id).map_or(Seen::Absent, |known| known.seen.clone());
            let observed = Observed {
                container,
                fault: entry.fault.clone(),
                retry_at_ms: entry.retry_at_ms,
                ..Observed::default()
            };
            let work = match machine::step(
                &Task { state: entry.state(), ..Task::default() },
                desired,
                &observed,
                now,
            ) {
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
            let at = (self.now + work.duration(&mut self.rng)).max(until);
            self.queue.put(at, Event::Worked { host, life, task: id.to_owned(), work });
            return;
        }
    }

    /// A piece of work has ended.
    pub(crate) fn worked(&mut self, host: usize, id: &str, work: Work) {
        let image = self.image_of(host, id);
        // Now and then a container does not let itself be stopped or removed at once.
        let stuck = matches!(work, Work::Stop | Work::Remove) && self.rng.percent(3);
        let result = if stuck { Err("it is busy".to_owned()) } else { self.effect(host, id, &image, work) };
        let now = self.now / MS;
        let Some(agent) = &mut self.hosts[host].agent else { return };
        let Some(entry) = agent.entries.get_mut(id) else { return };
        entry.busy = None;
        match (work, result) {
            (Work::Pause, _) => entry.retry_at_ms = None,
            (Work::Prepare | Work::Start, Err(reason)) => entry.fault = Some(reason),
            (_, Err(_)) => {
                entry.failures += 1;
                let pause = retry_pause(entry.failures).as_millis();
                entry.retry_at_ms = Some(now + u64::try_from(pause).unwrap_or(u64::MAX));
            }
            (_, Ok(())) => (entry.failures, entry.retry_at_ms) = (0, None),
        }
        self.drive(host, id);
    }

    fn image_of(&self, host: usize, id: &str) -> String {
        let entry = self.hosts[host].agent.as_ref().and_then(|agent| agent.entries.get(id));
        let task = entry.and_then(|entry| entry.wanted.as_ref()).map(|(task, _)| task);
        task.and_then(|task| task.container.as_ref()).map(|spec| spec.image.clone()).unwrap_or_default()
    }

    /// The agent dies; of what it was doing, some is done. A supervisor starts it again if the host has power.
    pub(crate) fn kill_agent(&mut self, host: usize, restart: bool) {
        let machine = &mut self.hosts[host];
        let Some(agent) = machine.agent.take() else { return };
        machine.asleep_until = 0;
        let busy = agent.entries.iter().filter_map(|(id, entry)| {
            let image = entry.wanted.as_ref().and_then(|(task, _)| task.container.as_ref());
            Some((id.clone(), image.map(|spec| spec.image.clone()).unwrap_or_default(), entry.busy?))
        });
        for (id, image, work) in busy.collect::<Vec<_>>() {
            if self.rng.percent(50) {
                // Nobody is left to hear of a failure.
                let _ = self.effect(host, &id, &image, work);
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
