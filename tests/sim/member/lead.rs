//! What the leader loop of a controller does: feeds `Control::step` and proposes what it decides.

use std::time::Duration;

use controller_consensus::{Proposal, RaftInput, encode_command};
use controller_core::control::GAP;
use controller_core::object::cluster::LEASE;
use controller_core::{Change, Command, Input, NodeId, NodeStatus, TaskStatus, Timestamp};

use super::{Coming, Purpose};
use crate::event::Event;
use crate::queue::MS;
use crate::world::{Broken, World};

/// What the true time is when a run begins, in milliseconds since 1970.
const BEGIN: u64 = 1_700_000_000_000;

impl World {
    /// What a controller's clock shows.
    pub(crate) fn clock(&self, member: usize) -> Timestamp {
        let days = self.days * 24 * 3_600_000;
        Timestamp((BEGIN + days + self.now / MS).saturating_add_signed(self.members[member].clock))
    }

    /// The controller leads from now on, or does not any more.
    pub(crate) fn lead(&mut self, member: usize, leading: bool) -> Result<(), Broken> {
        let Some(process) = &mut self.members[member].process else { return Ok(()) };
        process.reports.clear();
        process.alert_timers = Default::default();
        process.unrecorded_message = None;
        process.leads_since = self.now;
        let term = process.standing.term;
        if leading {
            self.judge.leads(member, term)?;
        }
        self.tell(|| {
            let what = if leading { "leads" } else { "does not lead any more, since" };
            format!("controller {} {what} term {term}", member + 1)
        });
        if !leading {
            self.leave_seats(member);
        }
        self.soon(member, Coming::Step);
        self.control(member, if leading { Input::BecameLeader } else { Input::LostLeadership })
    }

    /// One input for the reconcilers; their decisions are proposed.
    pub(crate) fn control(&mut self, member: usize, input: Input) -> Result<(), Broken> {
        let wall = self.clock(member);
        let Some(process) = &mut self.members[member].process else { return Ok(()) };
        let running = Duration::from_micros(self.now - process.began);
        let now = process.clock.read(wall, running, process.state.time());
        if let Input::Heartbeat { node } | Input::Connected { node } = input {
            process.heard.insert(node, self.now);
        }
        let commands = process.control.step(&process.state, input, now, &mut process.ids);
        if process.applied == self.judge.entries() {
            commands.iter().try_for_each(|command| self.judge.decided(&process.state, command, now))?;
        }
        for command in &commands {
            self.judge.judge_overload(process, command, self.now)?;
        }
        for command in commands {
            self.patience(member, &command)?;
            self.propose(member, &command, Purpose::Decision)?;
        }
        Ok(())
    }

    /// A node that was heard of a moment ago, or had no time yet to find this leader, is not given up.
    fn patience(&self, member: usize, command: &Command) -> Result<(), Broken> {
        let (Command::Plan(plan), Some(process)) = (command, &self.members[member].process) else {
            return Ok(());
        };
        for change in &plan.changes {
            let (Change::Node { node, status: NodeStatus::Down, .. } | Change::Outage { node, .. }) = change
            else {
                continue;
            };
            let heard = process.heard.get(node).copied().unwrap_or(0).max(process.leads_since);
            // A clock may be set forward by less than what is noticed.
            let least = u64::try_from((LEASE - GAP).as_micros()).unwrap_or(0);
            if self.now - heard < least {
                let what = format!("node {node} was heard of {} ms ago", (self.now - heard) / MS);
                return Err(Broken::new("a node is given up only when its lease has ended", what));
            }
        }
        Ok(())
    }

    /// Hands a command to the driver.
    pub(crate) fn propose(
        &mut self,
        member: usize,
        command: &Command,
        purpose: Purpose,
    ) -> Result<(), Broken> {
        let bytes =
            encode_command(command).map_err(|error| Broken::new("a command fits into the log", error))?;
        let Some(process) = &mut self.members[member].process else { return Ok(()) };
        process.next_proposal += 1;
        let id = process.next_proposal;
        process.proposals.insert(id, (purpose, bytes.clone()));
        self.feed(member, RaftInput::Propose(vec![Proposal { id, bytes }]))
    }

    /// Has something be done a little later, once for all reasons that come up until then.
    pub(crate) fn soon(&mut self, member: usize, what: Coming) {
        let machine = &mut self.members[member];
        let Some(process) = &mut machine.process else { return };
        if !process.standing.leading || !process.coming.insert(what) {
            return;
        }
        let life = machine.life;
        let (pause, event) = match what {
            Coming::Changed => (MS / 20, Event::Changed { member, life }),
            Coming::Reports => (50 * MS, Event::Reports { member, life }),
            Coming::Push => (20 * MS, Event::Push { member, life }),
            Coming::Step => (self.rng.between(MS, 250 * MS), Event::Step { member, life }),
        };
        self.queue.put(self.now + pause, event);
    }

    /// What [`World::soon`] announced is there.
    pub(crate) fn came(&mut self, member: usize, what: Coming) {
        if let Some(process) = &mut self.members[member].process {
            process.coming.remove(&what);
        }
    }

    /// A report waits to be merged with others.
    pub(crate) fn take_report(&mut self, member: usize, node: NodeId, statuses: Vec<TaskStatus>) {
        let Some(process) = self.members[member].process.as_mut().filter(|one| one.standing.leading) else {
            return;
        };
        let waiting = process.reports.entry(node).or_default();
        for status in statuses {
            match waiting.iter_mut().find(|old| old.task == status.task) {
                Some(old) => *old = status,
                None => waiting.push(status),
            }
        }
        self.soon(member, Coming::Reports);
    }

    /// Reports have waited long enough.
    pub(crate) fn flush_reports(&mut self, member: usize) -> Result<(), Broken> {
        let Some(process) = &mut self.members[member].process else { return Ok(()) };
        for (node, statuses) in std::mem::take(&mut process.reports) {
            self.control(member, Input::Report { node, statuses })?;
        }
        Ok(())
    }
}
