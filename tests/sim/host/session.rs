//! What the session of an agent does: finds who leads, registers, beats, takes assignments and sends reports.

use agent_task::status::Status;
use controller_core::{DISK_FULL, NodeDescription, Resources, Task, generation};
use proto::v1::{Assignments, Report, TaskState, VolumeAssignments};

use super::{Agent, Entry};
use crate::event::{Event, Up};
use crate::network::Place;
use crate::queue::{MS, SECOND};
use crate::wire::Line;
use crate::world::World;

/// The most statuses in one message.
const BATCH_MAX: usize = 1000;

impl World {
    /// Starts the agent of a host that has power; it adopts the containers that are there.
    pub(crate) fn start_agent(&mut self, host: usize) {
        let machine = &mut self.hosts[host];
        if !machine.powered || machine.agent.is_some() {
            return;
        }
        machine.life += 1;
        let life = machine.life;
        let entries = machine.containers.keys().map(|id| (id.clone(), Entry::default())).collect();
        machine.agent = Some(Agent { entries, ..Agent::default() });
        self.queue.put(self.now + MS, Event::Dial { host, life });
    }

    /// An agent looks for the controller that leads.
    pub(crate) fn dial(&mut self, host: usize) {
        let machine = &mut self.hosts[host];
        let life = machine.life;
        let node = machine.node;
        let Some(agent) = machine.agent.as_mut().filter(|agent| agent.line.is_none()) else { return };
        let member = agent.member;
        let reachable = machine.stuck_until <= self.now
            && self.network.connects(Place::Host(host), Place::Member(member));
        let process = self.members[member].process.as_ref();
        if !reachable || process.is_none_or(|process| !process.standing.leading) {
            agent.member = (member + 1) % self.members.len();
            let pause = self.rng.between(100 * MS, if reachable { 400 * MS } else { 2 * SECOND });
            self.queue.put(self.now + pause, Event::Dial { host, life });
            return;
        }
        let line = self.next_line;
        self.next_line += 1;
        agent.line = Some(line);
        agent.told = false;
        let member_life = self.members[member].life;
        self.lines.insert(line, Line::new(host, member, member_life, node));
        let disk_percent = if self.hosts[host].full { DISK_FULL } else { 0 };
        let agent_generation = if self.plan.moves_data { generation::UNDERLAY } else { 0 };
        let description = NodeDescription {
            disk_percent,
            agent_generation,
            max_tasks: self.plan.max_tasks,
            ..description(host)
        };
        self.send_up(line, Up::Register(Box::new(description)));
        self.queue.put(self.now + SECOND, Event::Beat { host, life, line });
    }

    /// An agent says that it is alive.
    pub(crate) fn beat(&mut self, host: usize, life: u32, line: u64) {
        if self.hosts[host].agent.as_ref().is_some_and(|agent| agent.line == Some(line)) {
            if self.hosts[host].stuck_until <= self.now {
                self.send_up(line, Up::Heartbeat);
            }
            self.queue.put(self.now + SECOND, Event::Beat { host, life, line });
        }
    }

    /// Assignments arrive.
    pub(crate) fn down(&mut self, line: u64, mut message: Assignments) {
        let Some(host) = self.lines.get(&line).map(|ends| ends.host) else { return };
        let Some(agent) = self.hosts[host].agent.as_mut().filter(|agent| agent.line == Some(line)) else {
            return;
        };
        agent.told |= message.complete;
        if let Some(told) =
            message.volumes.take().or_else(|| message.complete.then(VolumeAssignments::default))
        {
            agent.volumes.tell(told.volumes);
        }
        match agent.set.apply(message) {
            Ok(change) => {
                self.report_soon(host);
                self.assign(host, change);
            }
            // Something was lost: from the beginning.
            Err(_) => self.hang_up(line, false),
        }
    }

    /// The session is over, whoever ended it.
    pub(crate) fn parted(&mut self, line: u64) {
        let Some(host) = self.lines.get(&line).map(|ends| ends.host) else { return };
        let life = self.hosts[host].life;
        if let Some(agent) = self.hosts[host].agent.as_mut().filter(|agent| agent.line == Some(line)) {
            agent.line = None;
            let longest = if agent.removed { 5 * SECOND } else { 500 * MS };
            let pause = self.rng.between(20 * MS, longest);
            self.queue.put(self.now + pause, Event::Dial { host, life });
        }
    }

    /// Has the waiting statuses sent, once they have waited for others.
    pub(crate) fn report_soon(&mut self, host: usize) {
        let machine = &mut self.hosts[host];
        let Some(agent) = &mut machine.agent else { return };
        if !agent.reporting && agent.told && agent.line.is_some() && !agent.waiting.is_empty() {
            agent.reporting = true;
            self.queue.put(
                (self.now + 50 * MS).max(machine.stuck_until),
                Event::Report { host, life: machine.life },
            );
        }
    }

    /// Says of every task in the cluster that it has failed.
    pub(crate) fn lie(&mut self, host: usize) {
        let line = self.hosts[host].agent.as_ref().and_then(|agent| agent.line);
        let state = self.leader().and_then(|leader| self.members[leader].process.as_ref());
        let (Some(line), Some(process)) = (line, state) else { return };
        let own = |task: &Task| task.node == Some(self.hosts[host].node);
        let failed = Status::plain(TaskState::Failed, self.now / MS, "");
        let others = process.state.tasks().filter(|task| !own(task));
        let statuses = others.map(|task| failed.to_wire(task.id.as_str())).collect();
        self.send_up(line, Up::Report(Report { statuses }));
    }

    /// Sends them.
    pub(crate) fn report(&mut self, host: usize) {
        let Some(agent) = &mut self.hosts[host].agent else { return };
        agent.reporting = false;
        let Some(line) = agent.line.filter(|_| agent.told) else { return };
        let ids: Vec<String> = agent.waiting.keys().take(BATCH_MAX).cloned().collect();
        let batch = ids.into_iter().filter_map(|id| Some(agent.waiting.remove(&id)?.to_wire(&id)));
        let statuses = batch.collect();
        self.send_up(line, Up::Report(Report { statuses }));
        self.report_soon(host);
    }
}

/// What every host has; the address tells them apart, and every third one is an arm64 host.
pub(crate) fn description(host: usize) -> NodeDescription {
    let capacity = Resources { nano_cpus: 4_000_000_000, memory_bytes: 8 << 30, pids: 0 };
    let address = format!("10.0.0.{host}:7444");
    let architecture = if host % 3 == 2 { "aarch64" } else { "x86_64" }.to_owned();
    NodeDescription { address, capacity, architecture, os: "linux".into(), ..NodeDescription::default() }
}
