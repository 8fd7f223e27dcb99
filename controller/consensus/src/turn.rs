//! What the `raft` thread does, turn by turn: take everything that has come, give it to the driver as one input, and
//! perform what the driver says.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use super::command::decode_command;
use super::driver::Consensus;
use super::log_store::{LogStore, Snapshot};
use super::outbox::{Letter, Outbox};
use super::snapshot::{self, Snapshots};
use super::step::{Persist, RaftInput, RaftOutput};
use super::waiting::Waiting;
use crate::command::DecodeError;
use crate::log_store::LogError;
use crate::settings::OpenError;
use crate::snapshot::SnapshotError;
use crate::store::{Group, Inbox, Mail, ProposeError, Publisher, RaftStatus, Request};

/// The unit of raft's timing.
const TICK: Duration = Duration::from_millis(100);
/// How long the others may not know that something is committed when no entries follow it.
const ANNOUNCE: Duration = Duration::from_millis(5);
/// Requests, and deliveries of peers, taken at once; one batch, one sync.
const BATCH: usize = 1024;

/// The state of the `raft` thread.
pub(crate) struct Turn {
    pub(super) id: u64,
    pub(super) driver: Consensus,
    pub(super) log: Arc<dyn LogStore>,
    pub(super) publisher: Publisher,
    pub(super) outbox: Outbox,
    pub(super) snapshots: Snapshots,
    pub(super) waiting: Waiting,
    /// Peers to whom a snapshot could not even be queued.
    pub(super) unsent: Vec<u64>,
}

fn open(mail: Mail, inputs: &mut Vec<RaftInput>) {
    match mail {
        Mail::Messages(messages) => inputs.extend(messages.into_iter().map(RaftInput::Message)),
        Mail::SnapshotSent { to, arrived } => inputs.push(RaftInput::SnapshotSent { to, arrived }),
    }
}

impl Turn {
    /// Until it is told to stop, or something fails.
    pub(super) async fn run(mut self, inbox: Inbox) -> Result<(), RaftError> {
        let Inbox { mut requests, mut mail } = inbox;
        self.feed(RaftInput::Start)?;
        self.publish_group();
        let mut ticks = interval(TICK);
        // After a stall, time goes on; made-up ticks would only start elections.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut asked = Vec::with_capacity(BATCH);
        let mut letters = Vec::new();
        let mut applied = self.driver.applied();
        let mut announce_at = None;
        loop {
            let mut inputs = Vec::new();
            tokio::select! {
                taken = requests.recv_many(&mut asked, BATCH) => if taken == 0 {
                    asked.push(Request::Stop);
                },
                _ = mail.recv_many(&mut letters, BATCH) => {}
                _ = ticks.tick() => {
                    inputs.push(RaftInput::Tick);
                    self.publish_group();
                }
                () = sleep_until(announce_at.unwrap_or_else(Instant::now)), if announce_at.is_some() => {
                    announce_at = None;
                    inputs.push(RaftInput::Announce);
                }
                upto = self.snapshots.written() => {
                    self.log.compact(upto)?;
                    self.feed(RaftInput::Compacted)?;
                }
            }
            // What came meanwhile goes into the same write.
            while asked.len() < BATCH
                && let Ok(request) = requests.try_recv()
            {
                asked.push(request);
            }
            while letters.len() < BATCH
                && let Ok(letter) = mail.try_recv()
            {
                letters.push(letter);
            }
            letters.drain(..).for_each(|letter| open(letter, &mut inputs));
            let unsent = self.unsent.drain(..);
            inputs.extend(unsent.map(|to| RaftInput::SnapshotSent { to, arrived: false }));
            let stop = self.waiting.take(&mut asked, &mut inputs);
            if !inputs.is_empty() {
                self.feed(RaftInput::Together(inputs))?;
            }
            if stop {
                self.snapshots.finish().await;
                return Ok(());
            }
            if std::mem::replace(&mut applied, self.driver.applied()) != applied
                && self.driver.standing().leading
            {
                announce_at = Some(Instant::now() + ANNOUNCE);
            }
            self.snapshot_if_due();
        }
    }

    /// Gives the driver an input and does what it says, until it has nothing more to say.
    fn feed(&mut self, input: RaftInput) -> Result<(), RaftError> {
        let mut next = Some(input);
        while let Some(input) = next.take() {
            for output in self.driver.step(input)? {
                match output {
                    RaftOutput::Persist(persist) => {
                        // Nobody who has an answer waits for the disk.
                        self.show();
                        next = Some(self.persist(&persist)?);
                    }
                    other => self.perform(other)?,
                }
            }
            self.show();
        }
        Ok(())
    }

    /// Publishes what was applied, then answers those who asked for it.
    fn show(&mut self) {
        self.publisher.publish();
        let standing = self.driver.standing();
        self.publisher.advance(RaftStatus {
            id: self.id,
            leader: standing.leader,
            applied: self.driver.applied(),
            term: standing.term,
            leading: standing.leading,
        });
        self.waiting.send();
    }

    fn publish_group(&self) {
        let (last_term, last_index) = self.driver.last_entry();
        self.publisher.group(Group { members: self.driver.members(), last_term, last_index });
    }

    fn persist(&mut self, persist: &Persist) -> Result<RaftInput, RaftError> {
        if let Some(snapshot) = &persist.snapshot {
            // Before it replaces the log: one that cannot be read must not.
            snapshot::decode(snapshot)?;
            let hard_state = persist.batch.hard_state.clone().unwrap_or_default();
            self.log.install_snapshot(snapshot, &hard_state)?;
        }
        self.log.append(&persist.batch)?;
        Ok(RaftInput::Persisted { number: persist.number })
    }

    fn perform(&mut self, output: RaftOutput) -> Result<(), RaftError> {
        match output {
            RaftOutput::Apply { index, id, bytes, .. } => self.apply(index, id, &bytes)?,
            RaftOutput::Restore(snapshot) => self.publisher.restore(snapshot::decode(&snapshot)?),
            RaftOutput::Dropped { id, leader, unconfirmed } => {
                let error = if unconfirmed {
                    ProposeError::Unconfirmed { leader }
                } else {
                    ProposeError::NotLeader { leader }
                };
                self.waiting.answer(id, Err(error));
            }
            RaftOutput::Read { id, served } => {
                self.waiting.serve(id, served);
            }
            RaftOutput::Standing(standing) => {
                let term = standing.term;
                let leader = standing.leader;
                let leading = standing.leading;
                tracing::debug!(term, leader, leading, "raft");
            }
            RaftOutput::Send { to, message, snapshot } => {
                let sent = self.outbox.send(to, Letter { message, snapshot });
                if snapshot && !sent {
                    self.unsent.push(to);
                }
            }
            // Done by the caller, which knows what to feed next.
            RaftOutput::Persist(_) => {}
        }
        Ok(())
    }

    fn apply(&mut self, index: u64, id: Option<u64>, bytes: &[u8]) -> Result<(), RaftError> {
        self.snapshots.count(bytes.len());
        let mut events = Vec::new();
        // Without bytes it is raft's own, or a change of the group.
        if !bytes.is_empty() {
            let command = decode_command(bytes).map_err(|error| RaftError::Entry { index, error })?;
            events = self.publisher.apply(&command);
        }
        if let Some(id) = id {
            self.waiting.answer(id, Ok(events));
        }
        Ok(())
    }

    fn snapshot_if_due(&mut self) {
        if !self.snapshots.due() {
            return;
        }
        let (index, term) = self.driver.applied_entry();
        let empty = Snapshot { index, term, voters: self.driver.voters(), data: Vec::new() };
        self.snapshots.begin(&self.log, self.publisher.state(), empty);
    }
}

/// Why the `raft` thread did not start, or ended unasked.
#[derive(Debug, thiserror::Error)]
pub enum RaftError {
    /// It could not open its log.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The log failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The snapshot is there, but is no state.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A committed entry cannot be understood; skipping it would make this state differ from its peers'.
    #[error("entry {index} of the log cannot be applied: {error}")]
    Entry {
        /// Its index.
        index: u64,
        /// Why.
        error: DecodeError,
    },
    /// The operating system gives no thread.
    #[error("cannot start the raft thread: {0}")]
    Thread(#[from] std::io::Error),
    /// A bug.
    #[error("the raft thread died, which is a bug: {0}")]
    Panic(String),
}
