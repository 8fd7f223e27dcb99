//! Who belongs to the controllers: the leader brings Raft's group to what the state says, one step at a time, and
//! operators let machines in, take them out and hand the leadership over.

use std::collections::BTreeSet;

use controller_consensus::{MemberChange, RaftInput};
use controller_core::Command;
use controller_membership::group::{Step, View, is_safe_without, successor};

use super::Purpose;
use crate::disk::Disk;
use crate::event::Event;
use crate::network::Place;
use crate::queue::{MS, SECOND, Time};
use crate::world::{Broken, World};

/// How often each controller looks at the group.
pub(crate) const LOOK: Time = 250 * MS;
/// How long a voter may be silent before it is removed.
const TIMEOUT: Time = 15 * SECOND;

/// What becomes of a controller that was let in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arrival {
    /// Its machine starts.
    Comes,
    /// Somebody used a token and went home.
    StaysAway,
}

impl World {
    /// A controller looks at the group: the leader changes it, and one that the others do not want any more ends.
    pub(crate) fn look_at_group(&mut self, member: usize) -> Result<(), Broken> {
        if self.is_unwanted(member) {
            self.tell(|| format!("controller {} hears that it was removed", member + 1));
            self.members[member].allowed = false;
            return self.crash_member(member, SECOND);
        }
        let own = self.members[member].id;
        let now = self.now;
        let Some(process) = &mut self.members[member].process else { return Ok(()) };
        let members = process.driver.members();
        if !process.standing.leading {
            process.silent.clear();
            return Ok(());
        }
        process.silent.retain(|id, _| members.iter().any(|member| member.id == *id && !member.active));
        for silent in members.iter().filter(|member| !member.active) {
            process.silent.entry(silent.id).or_insert(now);
        }
        if process.proposals.values().any(|(purpose, _)| matches!(purpose, Purpose::Members)) {
            return Ok(());
        }
        let over = process.silent.iter().filter(|(_, since)| now - **since > TIMEOUT);
        let dead: BTreeSet<u64> = over.map(|(id, _)| *id).collect();
        let wanted: Vec<_> = process.state.controllers().map(|one| (one.number, one.standing)).collect();
        let last = process.driver.last_entry().1;
        match (View { own, wanted: &wanted, members: &members, last, dead: &dead }).step() {
            None => Ok(()),
            Some(Step::Change(change)) => {
                process.next_proposal += 1;
                let id = process.next_proposal;
                process.proposals.insert(id, (Purpose::Members, Vec::new()));
                if let MemberChange::Voter(number) = change
                    && self.members.iter().all(|other| other.id != number)
                {
                    return Err(Broken::new("only a controller that has started gets a vote", number));
                }
                self.tell(|| format!("the group changes: {change:?}"));
                self.feed(member, RaftInput::ChangeMembers { id, change })
            }
            Some(Step::Transfer(to)) => self.feed(member, RaftInput::Transfer { to }),
            Some(Step::Forget(number)) => {
                self.tell(|| format!("controller number {number} was silent for too long"));
                self.propose(member, &Command::RemoveController { number }, Purpose::Decision)
            }
        }
    }

    /// Whether another controller that can be reached refuses this one.
    fn is_unwanted(&self, member: usize) -> bool {
        let number = self.members[member].id;
        let refuses = |other: usize| {
            let connects = self.network.connects(Place::Member(member), Place::Member(other));
            let process = self.members[other].process.as_ref().filter(|_| connects && other != member);
            process.is_some_and(|process| process.refuses(number))
        };
        self.members[member].process.is_some() && (0..self.members.len()).any(refuses)
    }

    /// A machine that is no controller, or none any more, is to become one.
    pub(crate) fn let_in(&mut self, machine: usize, arrival: Arrival) -> Result<(), Broken> {
        let known = &self.members[machine];
        let Some(leader) = self.leader().filter(|_| known.process.is_none() && !known.allowed) else {
            return Ok(());
        };
        let name = format!("c{}", machine + 1);
        let at = self.clock(leader);
        let address = name.clone();
        let token_hash = "controllers".to_owned();
        let command = Command::AdmitController { name, address, token_hash, at };
        self.propose(leader, &command, Purpose::Admit { machine, arrival })
    }

    /// It was let in, as the newest of them: it starts with an empty disk.
    pub(crate) fn admitted(&mut self, leader: usize, machine: usize, arrival: Arrival) {
        let state = self.members[leader].process.as_ref().map(|process| &process.state);
        let newest = state.and_then(|state| state.controllers().map(|one| one.number).max());
        let joins = &mut self.members[machine];
        if let Some(number) = newest.filter(|_| joins.process.is_none() && arrival == Arrival::Comes) {
            (joins.id, joins.disk, joins.allowed) = (number, Disk::new(), true);
            self.tell(|| format!("controller {} joins as number {number}", machine + 1));
            self.queue.put(self.now + 100 * MS, Event::StartMember { member: machine });
        }
    }

    /// An operator takes a controller out, unless that would cost the majority.
    pub(crate) fn take_out(&mut self, member: usize) -> Result<(), Broken> {
        let number = self.members[member].id;
        let Some(leader) = self.leader() else { return Ok(()) };
        let members = self.members[leader].process.as_ref().map(|process| process.driver.members());
        if !is_safe_without(&members.unwrap_or_default(), number) {
            return Ok(());
        }
        self.propose(leader, &Command::RemoveController { number }, Purpose::Decision)
    }

    /// One that was removed is switched on again, with its old disk.
    pub(crate) fn bring_back(&mut self, member: usize) {
        let machine = &mut self.members[member];
        if machine.id > 0 && machine.process.is_none() && !machine.allowed {
            machine.allowed = true;
            self.queue.put(self.now, Event::StartMember { member });
        }
    }

    /// The leader is to be restarted and hands over first.
    pub(crate) fn hand_over(&mut self) -> Result<(), Broken> {
        let Some(leader) = self.leader() else { return Ok(()) };
        let members = self.members[leader].process.as_ref().map(|process| process.driver.members());
        match successor(&members.unwrap_or_default(), self.members[leader].id) {
            Some(to) => self.feed(leader, RaftInput::Transfer { to }),
            None => Ok(()),
        }
    }
}
