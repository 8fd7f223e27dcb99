//! What the `raft` thread of a controller does: performs what the driver says, in order.

use controller_consensus::{
    Consensus, LogStore as _, OpenError, RaftInput, RaftOutput, RaftSettings, Snapshot, decode_command,
};
use controller_core::{Clock, Control, Event as Change, Ids, State, history};

use super::group::LOOK;
use super::{Coming, Process, Purpose, Reader};
use crate::event::{Answer, Event};
use crate::network::Place;
use crate::queue::MS;
use crate::world::{Broken, World};

/// Raft's tick.
pub(crate) const TICK: u64 = 100 * MS;

impl World {
    /// Starts a controller from its disk, unless it runs or may not.
    pub(crate) fn start_member(&mut self, member: usize) -> Result<(), Broken> {
        let founders = (1..).take(self.plan.members).collect();
        let shortest = 10 + self.rng.index(10);
        let machine = &mut self.members[member];
        if machine.process.is_some() || !machine.allowed {
            return Ok(());
        }
        let settings = RaftSettings { id: machine.id, founders, election_ticks: (shortest, shortest + 1) };
        let kept = machine.disk.log.load()?.snapshot.0;
        let entries = machine.disk.log.entries(kept + 1, u64::MAX, u64::MAX)?;
        if entries.iter().zip(kept + 1..).any(|(entry, index)| entry.index != index) {
            return Err(Broken::new("a log has no gaps", format!("controller {}", member + 1)));
        }
        let state = match machine.disk.log.snapshot()? {
            Some(snapshot) => decode_state(&snapshot)?,
            None => State::default(),
        };
        let driver = match Consensus::open(&settings, machine.disk.log.clone()) {
            Ok(driver) => driver,
            // A founder whose own log says that it was removed.
            Err(OpenError::Foreign { .. }) => {
                machine.allowed = false;
                return Ok(());
            }
            Err(error) => return Err(Broken::new("a controller opens its own log", error)),
        };
        machine.life += 1;
        let life = machine.life;
        let seed = self.rng.number();
        let machine = &mut self.members[member];
        machine.process = Some(Process {
            driver,
            applied: kept,
            state,
            standing: Default::default(),
            control: Control::new(),
            ids: Ids::new(seed),
            clock: Clock::default(),
            began: self.now,
            step_clock: Clock::default(),
            proposals: Default::default(),
            next_proposal: 0,
            reads: Default::default(),
            reports: Default::default(),
            seats: Default::default(),
            pushed: 0,
            silent: Default::default(),
            since_snapshot: 0,
            saving: false,
            inputs: Default::default(),
            feeding: false,
            coming: Default::default(),
            heard: Default::default(),
            leads_since: 0,
            alert_timers: Default::default(),
            unrecorded_message: None,
        });
        self.tell(|| format!("controller {} starts at entry {kept}", member + 1));
        self.feed(member, RaftInput::Start)?;
        let first = self.now + self.rng.between(1, TICK);
        self.queue.put(first, Event::Tick { member, life });
        self.queue.put(first + LOOK, Event::Look { member, life });
        Ok(())
    }

    /// Ends a controller's process; a supervisor starts it again after `pause`.
    pub(crate) fn crash_member(&mut self, member: usize, pause: u64) -> Result<(), Broken> {
        let machine = &mut self.members[member];
        if machine.process.take().is_none() {
            return Ok(());
        }
        machine.asleep_until = 0;
        let fate = machine.disk.crash(&mut self.rng)?;
        self.tell(|| format!("controller {} ends{fate}", member + 1));
        self.hang_up_all(|line| line.member == member, true);
        self.queue.put(self.now + pause, Event::StartMember { member });
        Ok(())
    }

    /// Gives the driver an input and does what it says.
    pub(crate) fn feed(&mut self, member: usize, input: RaftInput) -> Result<(), Broken> {
        let Some(process) = &mut self.members[member].process else { return Ok(()) };
        process.inputs.push_back(input);
        // What an output leads to waits until all outputs before it are performed.
        if std::mem::replace(&mut process.feeding, true) {
            return Ok(());
        }
        while let Some(process) = &mut self.members[member].process
            && let Some(input) = process.inputs.pop_front()
        {
            for output in process.driver.step(input)? {
                self.perform(member, output)?;
            }
        }
        if let Some(process) = &mut self.members[member].process {
            process.feeding = false;
        }
        self.save_if_due(member);
        Ok(())
    }

    fn perform(&mut self, member: usize, output: RaftOutput) -> Result<(), Broken> {
        match output {
            RaftOutput::Send { to, message, snapshot } => self.send_letter(member, to, &message, snapshot),
            RaftOutput::Persist(persist) => {
                let machine = &mut self.members[member];
                machine.disk.writing.push_back(persist);
                let life = machine.life;
                let duration = machine.disk.duration(&mut self.rng);
                self.queue.put(self.now + duration, Event::Written { member, life });
            }
            RaftOutput::Restore(snapshot) => {
                let state = decode_state(&snapshot)?;
                self.tell(|| format!("controller {} gets a snapshot at {}", member + 1, snapshot.index));
                self.judge.restored(member, snapshot.index, &state)?;
                if let Some(process) = &mut self.members[member].process {
                    (process.state, process.applied) = (state, snapshot.index);
                }
                self.changed(member);
            }
            RaftOutput::Apply { index, term, id, bytes } => {
                self.check_durable(member, index, term)?;
                self.apply(member, index, term, id, &bytes)?;
            }
            RaftOutput::Dropped { id, unconfirmed, .. } => {
                let process = self.members[member].process.as_mut();
                if let Some((purpose, bytes)) = process.and_then(|process| process.proposals.remove(&id)) {
                    let answer = if unconfirmed { Answer::Unconfirmed } else { Answer::NotLeader };
                    if !unconfirmed && matches!(purpose, Purpose::Call { .. }) {
                        self.judge.refused(bytes);
                    }
                    self.answered(member, &purpose, answer);
                }
            }
            RaftOutput::Read { id, served } => {
                let Some(process) = &mut self.members[member].process else { return Ok(()) };
                let index = process.applied;
                let state = Box::new(process.state.clone());
                match process.reads.remove(&id) {
                    Some(Reader::Operator { person, ask }) => {
                        let answer = if served { Answer::State { index, state } } else { Answer::NotLeader };
                        self.reply(member, person, ask, answer);
                    }
                    Some(Reader::Node(renewal)) if served => self.grant_leases(member, &state, renewal),
                    _ => {}
                }
            }
            RaftOutput::Standing(standing) => {
                let Some(process) = &mut self.members[member].process else { return Ok(()) };
                let before = std::mem::replace(&mut process.standing, standing);
                if standing.leading != before.leading {
                    self.lead(member, standing.leading)?;
                }
            }
        }
        Ok(())
    }

    /// An entry is applied first when a majority has it on disk. One voter may have been added since it was committed.
    fn check_durable(&self, member: usize, index: u64, term: u64) -> Result<(), Broken> {
        let Some(process) = self.members[member].process.as_ref().filter(|_| self.judge.is_new(index)) else {
            return Ok(());
        };
        let majority = process.driver.voters().voters.len().div_ceil(2);
        match self.members.iter().filter(|other| other.disk.has(index, term)).take(majority).count() {
            disks if disks < majority => Err(Broken::new(
                "a majority has a committed entry on disk",
                format!("entry {index} is on {disks}"),
            )),
            _ => Ok(()),
        }
    }

    fn apply(
        &mut self,
        member: usize,
        index: u64,
        term: u64,
        id: Option<u64>,
        bytes: &[u8],
    ) -> Result<(), Broken> {
        let Some(process) = &mut self.members[member].process else { return Ok(()) };
        let command = (!bytes.is_empty()).then(|| decode_command(bytes)).transpose();
        let command = command.map_err(|error| Broken::new("what is committed can be read", error))?;
        let mut records = Vec::new();
        let apply = |command| history::apply(&mut process.state, command, &mut records);
        let events = command.as_ref().map(apply).unwrap_or_default();
        process.applied = index;
        process.since_snapshot += 1;
        process.unrecorded_message.take_if(|sent| command.as_ref() == Some(sent));
        self.judge.applied(member, index, term, bytes, command.as_ref(), &process.state)?;
        self.judge.messages.record(index, &records)?;
        let purpose = id.and_then(|id| process.proposals.remove(&id)).map(|(purpose, _)| purpose);
        if let Some(purpose) = purpose {
            let refused = matches!(events.first(), Some(Change::Refused(_)));
            self.answered(member, &purpose, Answer::Done { index, refused });
        }
        self.changed(member);
        Ok(())
    }

    /// Passes on what became of a proposal.
    fn answered(&mut self, member: usize, purpose: &Purpose, answer: Answer) {
        match *purpose {
            Purpose::Decision | Purpose::Members | Purpose::Step | Purpose::Alerts => {}
            Purpose::Admit { machine, arrival } => {
                if matches!(answer, Answer::Done { refused: false, .. }) {
                    self.admitted(member, machine, arrival);
                }
            }
            Purpose::Register { line, node } => self.registered(member, line, node, &answer),
            Purpose::Locate { person, ask, ref then }
                if matches!(answer, Answer::Done { refused: false, .. }) =>
            {
                let life = self.members[member].life;
                let then = then.clone();
                self.queue.put(self.now + MS, Event::Located { member, life, person, ask, then });
            }
            Purpose::Call { person, ask } | Purpose::Locate { person, ask, .. } => {
                self.reply(member, person, ask, answer);
            }
        }
    }

    fn changed(&mut self, member: usize) {
        self.soon(member, Coming::Changed);
        self.soon(member, Coming::Push);
        self.soon(member, Coming::Step);
    }

    fn send_letter(&mut self, member: usize, to: u64, message: &[u8], snapshot: bool) {
        let Some(target) = self.members.iter().position(|other| other.id == to) else { return };
        let life = self.members[member].life;
        let passes = self.network.passes(Place::Member(member), Place::Member(target));
        let arrives = passes && !self.rng.percent(self.network.loss);
        let copies = 1 + usize::from(!snapshot && self.rng.percent(self.network.repeats));
        for _ in 0..if arrives { copies } else { 0 } {
            let at = self.now + self.network.delay(&mut self.rng);
            let message = message.to_vec();
            self.queue.put(at, Event::Letter { from: member, to: target, life, message, snapshot });
        }
        if snapshot && !arrives {
            self.queue.put(self.now + 500 * MS, Event::Delivered { member, life, to, arrived: false });
        }
    }

    /// A message of Raft arrives.
    pub(crate) fn letter(
        &mut self,
        from: usize,
        to: usize,
        life: u32,
        message: Vec<u8>,
        snapshot: bool,
    ) -> Result<(), Broken> {
        let number = self.members[from].id;
        let takes = |process: &Process| !process.refuses(number);
        let arrived = self.members[to].process.as_ref().is_some_and(takes);
        if !arrived && !snapshot {
            return Ok(());
        }
        if arrived {
            self.feed(to, RaftInput::Message(message))?;
        }
        if snapshot {
            let to = self.members[to].id;
            self.queue.put(self.now + MS, Event::Delivered { member: from, life, to, arrived });
        }
        Ok(())
    }

    /// The oldest write of a disk has come to its end.
    pub(crate) fn written(&mut self, member: usize) -> Result<(), Broken> {
        let machine = &mut self.members[member];
        if machine.disk.full {
            self.tell(|| format!("the disk of controller {} is full", member + 1));
            return self.crash_member(member, 1_000 * MS);
        }
        let Some(persist) = machine.disk.writing.pop_front() else { return Ok(()) };
        machine.disk.write(&persist, 2)?;
        self.feed(member, RaftInput::Persisted { number: persist.number })
    }

    fn save_if_due(&mut self, member: usize) {
        let policy = self.plan.snapshot_every;
        let machine = &mut self.members[member];
        let Some(process) = &mut machine.process else { return };
        if process.saving || process.since_snapshot < policy || machine.disk.full {
            return;
        }
        (process.saving, process.since_snapshot) = (true, 0);
        let (index, term) = process.driver.applied_entry();
        let snapshot =
            Snapshot { index, term, voters: process.driver.voters(), data: encode_state(&process.state) };
        let at = self.now + 5 * machine.disk.duration(&mut self.rng);
        self.queue.put(at, Event::Saved { member, life: machine.life, snapshot });
    }

    /// A snapshot is durable: the log before it is not needed any more.
    pub(crate) fn saved(&mut self, member: usize, snapshot: &Snapshot) -> Result<(), Broken> {
        let log = self.members[member].disk.log.clone();
        log.save_snapshot(snapshot)?;
        log.compact(snapshot.index.saturating_sub(self.plan.keep))?;
        if let Some(process) = &mut self.members[member].process {
            process.saving = false;
        }
        self.feed(member, RaftInput::Compacted)
    }
}

fn encode_state(state: &State) -> Vec<u8> {
    serde_json::to_vec(state).unwrap_or_default()
}

fn decode_state(snapshot: &Snapshot) -> Result<State, Broken> {
    serde_json::from_slice(&snapshot.data).map_err(|error| Broken::new("a snapshot can be read", error))
}
