//! What the dispatcher of a controller does: one session per node, its assignments whole first, then what changed.

use controller_api::convert;
use controller_core::assign::SentTasks;
use controller_core::{Command, Input, NodeDescription, NodeId};
use proto::v1::{Assignments, VolumeAssignments};

use super::{Coming, Purpose};
use crate::event::{Answer, Event, Up};
use crate::queue::{MS, SECOND};
use crate::world::{Broken, World};

/// A node's session.
#[derive(Debug)]
pub(crate) struct Seat {
    pub(crate) line: u64,
    /// The node is registered.
    welcome: bool,
    count: u64,
    sent: Option<SentTasks>,
    volumes: VolumeAssignments,
}

impl World {
    /// Something arrives from an agent.
    pub(crate) fn up(&mut self, line: u64, message: Up) -> Result<(), Broken> {
        let Some(ends) = self.lines.get(&line).filter(|ends| ends.member_listens) else { return Ok(()) };
        let member = ends.member;
        let node = ends.node;
        if self.members[member].life != ends.member_life {
            return Ok(());
        }
        match message {
            Up::Register(description) => self.register(member, line, node, *description),
            Up::Heartbeat => self.control(member, Input::Heartbeat { node }),
            Up::Report(report) => {
                let statuses = convert::statuses(report)
                    .map_err(|error| Broken::new("an agent's report is understood", error))?;
                let Some(process) = &self.members[member].process else { return Ok(()) };
                let is_own = |status: &controller_core::TaskStatus| {
                    process.state.task(&status.task).is_some_and(|task| task.node == Some(node))
                };
                let statuses: Vec<_> = statuses.into_iter().filter(is_own).collect();
                if !statuses.is_empty() {
                    self.take_report(member, node, statuses);
                }
                self.control(member, Input::Heartbeat { node })
            }
        }
    }

    fn register(
        &mut self,
        member: usize,
        line: u64,
        node: NodeId,
        description: NodeDescription,
    ) -> Result<(), Broken> {
        let at = self.clock(member);
        let Some(process) = &mut self.members[member].process else { return Ok(()) };
        let at = at.max(process.state.time());
        let known = process.state.node(&node).cloned();
        if !process.standing.leading {
            self.hang_up(line, true);
            return Ok(());
        }
        let seat = Seat { line, welcome: false, count: 0, sent: None, volumes: VolumeAssignments::default() };
        if let Some(old) = process.seats.insert(node, seat) {
            self.hang_up(old.line, true);
        }
        if known.is_some_and(|known| known.is_ready() && known.description == description) {
            self.welcome(member, line, node);
            return Ok(());
        }
        let command = Command::RegisterNode { id: node, description, at };
        self.propose(member, &command, Purpose::Register { line, node })
    }

    /// A registration was committed, or not.
    pub(crate) fn registered(&mut self, member: usize, line: u64, node: NodeId, answer: &Answer) {
        match answer {
            Answer::Done { refused: false, .. } => self.welcome(member, line, node),
            // All controllers agree that they do not know it.
            Answer::Done { refused: true, .. } => self.dismiss(line),
            _ => self.hang_up(line, true),
        }
    }

    fn welcome(&mut self, member: usize, line: u64, node: NodeId) {
        let Some(process) = &mut self.members[member].process else { return };
        let Some(seat) = process.seats.get_mut(&node).filter(|seat| seat.line == line) else { return };
        seat.welcome = true;
        // As the leader loop's queue does, this reaches Control a moment later: with the first heartbeat.
        self.queue.put(self.now + MS / 10, Event::Up { line, message: Up::Heartbeat });
        self.push_to(member, node);
    }

    /// Ends the sessions of nodes that were removed. Their agents hear why when they register again.
    fn end_orphaned_sessions(&mut self, member: usize) {
        let Some(process) = &mut self.members[member].process else { return };
        let orphans =
            process.seats.extract_if(.., |node, seat| seat.welcome && process.state.node(node).is_none());
        let lines: Vec<u64> = orphans.map(|(_, seat)| seat.line).collect();
        for line in lines {
            self.hang_up(line, true);
        }
    }

    /// Tells every agent of which something was touched.
    pub(crate) fn push(&mut self, member: usize) {
        self.end_orphaned_sessions(member);
        let Some(process) = &mut self.members[member].process else { return };
        let version = process.state.version();
        let since = std::mem::replace(&mut process.pushed, version);
        let touched: Vec<_> = match self.plan.moves_data && process.state.cluster_volumes_version() > since {
            true => process.seats.keys().copied().collect(),
            false => process.state.nodes_touched_since(since).collect(),
        };
        for node in touched {
            self.push_to(member, node);
        }
    }

    fn push_to(&mut self, member: usize, node: NodeId) {
        let Some(process) = &mut self.members[member].process else { return };
        let Some(seat) = process.seats.get_mut(&node).filter(|seat| seat.welcome) else { return };
        let name = |count: u64| format!("{}.{count}", seat.line);
        let applies_to = seat.sent.is_some().then(|| name(seat.count));
        let diff = seat.sent.get_or_insert_default().advance(&process.state, &node);
        let line = seat.line;
        let volumes = controller_volumes::convert::volume_assignments(&process.state, &node);
        let volumes = (std::mem::replace(&mut seat.volumes, volumes.clone()) != volumes).then_some(volumes);
        let is_news = applies_to.is_none() || !diff.is_empty() || volumes.is_some();
        let message = is_news.then(|| Assignments {
            volumes,
            ..convert::assignments(&diff, applies_to, name(seat.count + 1))
        });
        seat.count += u64::from(is_news);
        if let Some(message) = message {
            self.send_down(line, message);
        }
    }

    /// The controller does not lead any more: agents are to look for who does.
    pub(crate) fn leave_seats(&mut self, member: usize) {
        let Some(process) = &mut self.members[member].process else { return };
        process.pushed = 0;
        process.coming.remove(&Coming::Push);
        for seat in std::mem::take(&mut process.seats).into_values() {
            self.hang_up(seat.line, true);
        }
    }

    /// The agent's end of a session is gone.
    pub(crate) fn left(&mut self, line: u64) -> Result<(), Broken> {
        let Some(ends) = self.lines.get_mut(&line) else { return Ok(()) };
        ends.member_listens = false;
        let member = ends.member;
        let node = ends.node;
        let life = ends.member_life;
        let machine = &mut self.members[member];
        let Some(process) = machine.process.as_mut().filter(|_| machine.life == life) else { return Ok(()) };
        if process.seats.get(&node).is_some_and(|seat| seat.line == line) {
            process.seats.remove(&node);
            return self.control(member, Input::Disconnected { node });
        }
        Ok(())
    }
}

/// How long a silent session is believed in.
pub(crate) const SILENCE: u64 = 5 * SECOND;
