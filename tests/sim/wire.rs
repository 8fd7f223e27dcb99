//! The connections between agents and controllers: ordered, whole until they break, and then both ends hear of it, in
//! their own time.

use controller_core::NodeId;
use proto::v1::Assignments;

use crate::event::{Event, Up};
use crate::member::session::SILENCE;
use crate::network::Place;
use crate::queue::Time;
use crate::world::World;

/// One connection.
#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) host: usize,
    pub(crate) member: usize,
    pub(crate) member_life: u32,
    /// Whose certificate the agent showed.
    pub(crate) node: NodeId,
    pub(crate) member_listens: bool,
    pub(crate) host_listens: bool,
    /// Nothing passes any more, and nobody has heard of it yet.
    pub(crate) broken: bool,
    /// Arrival of the last message in each direction: the next one comes after it.
    last: (Time, Time),
}

impl Line {
    pub(crate) fn new(host: usize, member: usize, member_life: u32, node: NodeId) -> Self {
        let member_listens = true;
        let host_listens = true;
        let broken = false;
        Self { host, member, member_life, node, member_listens, host_listens, broken, last: (0, 0) }
    }
}

impl World {
    /// When a message would arrive that is sent now; `None` when it cannot, and the connection breaks.
    fn arrival(&mut self, line: u64, upwards: bool) -> Option<Time> {
        let delay = self.network.delay(&mut self.rng);
        let ends = self.lines.get_mut(&line).filter(|ends| !ends.broken)?;
        if !self.network.connects(Place::Host(ends.host), Place::Member(ends.member)) {
            ends.broken = true;
            self.queue.put(self.now + SILENCE, Event::Hangup { line, by_member: true });
            self.queue.put(self.now + SILENCE, Event::Hangup { line, by_member: false });
            return None;
        }
        let last = if upwards { &mut ends.last.0 } else { &mut ends.last.1 };
        *last = (self.now + delay).max(*last + 1);
        Some(*last)
    }

    /// From the agent to the controller.
    pub(crate) fn send_up(&mut self, line: u64, message: Up) {
        if let Some(at) = self.arrival(line, true) {
            self.queue.put(at, Event::Up { line, message });
        }
    }

    /// From the controller to the agent.
    pub(crate) fn send_down(&mut self, line: u64, message: Assignments) {
        if let Some(at) = self.arrival(line, false) {
            self.queue.put(at, Event::Down { line, message: Box::new(message) });
        }
    }

    /// Tells an agent that its node was removed, and ends the session.
    pub(crate) fn dismiss(&mut self, line: u64) {
        if let Some(at) = self.arrival(line, false) {
            self.queue.put(at, Event::Dismissed { line });
        }
        self.hang_up(line, true);
    }

    /// One end leaves; the other one hears of it after what is under way, or after a long silence.
    pub(crate) fn hang_up(&mut self, line: u64, by_member: bool) {
        let Some(ends) = self.lines.get_mut(&line) else { return };
        let listens = if by_member { &mut ends.member_listens } else { &mut ends.host_listens };
        if !std::mem::replace(listens, false) {
            return;
        }
        let at = self.arrival(line, !by_member).unwrap_or(self.now + SILENCE);
        self.queue.put(at, Event::Hangup { line, by_member });
        if !by_member {
            // The agent itself knows at once.
            self.parted(line);
        }
    }

    /// Every connection of a process that is gone.
    pub(crate) fn hang_up_all(&mut self, of: impl Fn(&Line) -> bool, by_member: bool) {
        let lines: Vec<u64> = self.lines.iter().filter(|(_, line)| of(line)).map(|(line, _)| *line).collect();
        for line in lines {
            self.hang_up(line, by_member);
        }
    }

    /// An end hears that the other one is gone.
    pub(crate) fn hung_up(&mut self, line: u64, by_member: bool) -> Result<(), crate::world::Broken> {
        if by_member {
            self.parted(line);
            if let Some(ends) = self.lines.get_mut(&line) {
                ends.host_listens = false;
            }
        } else {
            self.left(line)?;
        }
        if self.lines.get(&line).is_some_and(|ends| !ends.member_listens && !ends.host_listens) {
            self.lines.remove(&line);
        }
        Ok(())
    }
}
