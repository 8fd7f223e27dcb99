//! Raft without IO: inputs in, outputs out, no clock, no thread, no disk of its own.
//!
//! [`Consensus::step`] wraps raft's `RawNode`. Whoever calls it (the `raft`
//! thread, or a simulator) performs the outputs **in order** and reports back:
//!
//! ```text
//!   Tick, Message, Propose ──►┌───────────┐──► Send, Apply, Restore, Read, Dropped, Standing
//!                             │ Consensus │──► Persist ──┐ (make it durable)
//!                      ┌─────►└───────────┘              │
//!                      └──────────── Persisted ◄─────────┘
//! ```
//!
//! What raft asks of its host, and where it is done here:
//!
//! 1. messages of a leader may leave at once: `Send` before `Persist`;
//! 2. a snapshot is kept, then restored: `Persist`, `Persisted`, `Restore`;
//! 3. entries are applied once they are committed *and* durable here;
//! 4. entries and 5. hard state are kept together: one `Persist` is one batch;
//! 6. messages that depend on them leave only after `Persisted`;
//! 7. `advance`, which may commit and apply more.
//!
//! While a `Persist` is out, other inputs wait inside. That is also what groups
//! commits: everything proposed meanwhile becomes one batch.
//!
//! A commit index goes to disk with the next entries, so an idle group writes
//! nothing. A restarted voter learns it again from its leader, or by leading.
//! Only for a change of the group is it written at once; see `member`.
//!
//! Guards against raft 0.7.0: a peer's next index is kept above its match index
//! (#557); a heartbeat that commits beyond our log is dropped instead of
//! panicking (a peer that lost its disk); the first campaign waits until what is
//! known to be committed is applied, so its scan for membership changes is short
//! (#530); nothing is applied beyond what is durable (#543, #561: checked).
//!
//! Deliberately absent: transport, and the choice of who belongs to the group.

mod member;
mod propose;
mod read;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use raft::eraftpb::{Entry, HardState, Message, MessageType};
use raft::{Config, RawNode, Ready, SnapshotStatus, StateRole};

use super::codec::{decode_message, encode_message, from_raft, is_change};
use super::log_bridge;
use super::log_store::{Batch, LogError, LogStore, Snapshot};
use super::settings::{OpenError, RaftSettings, founding};
use super::step::{Persist, RaftInput, RaftOutput, Standing};
use super::storage::LogView;

/// Output that is held back until its [`RaftInput::Persisted`].
#[derive(Debug)]
struct Unpersisted {
    number: u64,
    ready: Ready,
    entries: Vec<Entry>,
    snapshot: Option<Arc<Snapshot>>,
}

/// One voter. See the top of this file.
pub struct Consensus {
    raw: RawNode<LogView>,
    unpersisted: Option<Unpersisted>,
    waiting: VecDeque<RaftInput>,
    proposals: VecDeque<propose::Pending>,
    standing: Standing,
    /// The entry with which this voter began to lead.
    leads_from: Option<u64>,
    applied: u64,
    applied_term: u64,
    written: HardState,
    /// Committed entries that have yet to be applied, because they wait for their commit index to be written.
    committed: Vec<Entry>,
    /// Messages that wait with them, since they may tell of that index.
    unsent: Vec<Message>,
    reads: read::Reads,
    /// The largest id that was ever seen in the group. Ids are not reused: who is below and no member was removed.
    newest: u64,
    /// The members that sent a message within the last election timeout, each with the ticks since then.
    heard: BTreeMap<u64, usize>,
}

impl std::fmt::Debug for Consensus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Consensus({} {:?}, applied {})", self.raw.raft.id, self.standing, self.applied)
    }
}

impl Consensus {
    /// Opens a voter on its log. A new log is founded with `settings.founders`.
    ///
    /// The caller restores the state from the log's snapshot first: entries after it come as `Apply`.
    pub fn open(settings: &RaftSettings, log: Arc<dyn LogStore>) -> Result<Self, OpenError> {
        founding(settings, log.as_ref())?;
        let view = LogView::open(log)?;
        let (applied, applied_term) = view.snapshot();
        let config = Config {
            id: settings.id,
            applied,
            // Who still hears of a leader refuses to vote. That ends a little before any election timeout, so that the
            // first attempt finds the others free.
            election_tick: settings.election_ticks.0 - settings.election_ticks.0 / 6,
            min_election_tick: settings.election_ticks.0,
            max_election_tick: settings.election_ticks.1,
            heartbeat_tick: 2,
            pre_vote: true,
            check_quorum: true,
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: 256,
            // The next entries tell it, or `RaftInput::Announce`: one message for each batch instead of two.
            skip_bcast_commit: true,
            max_committed_size_per_ready: 16 << 20,
            ..Config::default()
        };
        let raw = RawNode::new(&config, view, &log_bridge::logger()).map_err(OpenError::Raft)?;
        let written = raw.raft.hard_state();
        let newest = raw.raft.prs().iter().map(|(&id, _)| id).max().unwrap_or_default();
        Ok(Self {
            raw,
            unpersisted: None,
            waiting: VecDeque::new(),
            proposals: VecDeque::new(),
            standing: Standing::default(),
            leads_from: None,
            applied,
            applied_term,
            written,
            committed: Vec::new(),
            unsent: Vec::new(),
            reads: read::Reads::default(),
            newest,
            heard: BTreeMap::new(),
        })
    }

    /// Takes one input and says what to do about it.
    ///
    /// # Errors
    /// When the log cannot be read; the voter must not go on.
    pub fn step(&mut self, input: RaftInput) -> Result<Vec<RaftOutput>, LogError> {
        let mut out = Vec::new();
        match input {
            RaftInput::Persisted { number } => self.persisted(number, &mut out)?,
            // Not for raft, and not to be put off: what it reads next may be gone.
            RaftInput::Compacted => self.raw.mut_store().compacted()?,
            input if self.unpersisted.is_some() => self.waiting.push_back(input),
            input => self.take(input, &mut out),
        }
        self.settle(&mut out);
        while self.unpersisted.is_none()
            && let Some(input) = self.waiting.pop_front()
        {
            self.take(input, &mut out);
            self.settle(&mut out);
        }
        Ok(out)
    }

    /// Index of the last entry handed out by `Apply` or `Restore`.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// Index and term of the last entry handed out.
    pub fn applied_entry(&self) -> (u64, u64) {
        (self.applied, self.applied_term)
    }

    /// Term and index of the last entry of the log, committed or not.
    pub fn last_entry(&self) -> (u64, u64) {
        (self.raw.raft.raft_log.last_term(), self.raw.raft.raft_log.last_index())
    }

    /// Where this voter stands.
    pub fn standing(&self) -> Standing {
        self.standing
    }

    /// Hands an input to raft, which has nothing under way.
    fn take(&mut self, input: RaftInput, out: &mut Vec<RaftOutput>) {
        match input {
            RaftInput::Start => {
                self.settle(out);
                if self.raw.raft.prs().conf().voters().ids().iter().eq([self.raw.raft.id]) {
                    // An error would mean that it cannot campaign now; it will when its time is up.
                    let _ = self.raw.campaign();
                }
            }
            RaftInput::Tick => {
                self.raw.tick();
                self.forget_silent_members();
            }
            RaftInput::Message(bytes) => self.message(&bytes),
            RaftInput::Propose(proposals) => self.propose(proposals, out),
            RaftInput::ChangeMembers { id, change } => self.change_members(id, change, out),
            RaftInput::Read { id } => self.read(id, out),
            RaftInput::Transfer { to } => self.raw.transfer_leader(to),
            RaftInput::Announce => self.raw.ping(),
            RaftInput::Together(inputs) => inputs.into_iter().for_each(|input| self.take(input, out)),
            RaftInput::SnapshotSent { to, arrived } => {
                let status = if arrived { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
                self.raw.report_snapshot(to, status);
            }
            // Never get here: `step` deals with them.
            RaftInput::Compacted | RaftInput::Persisted { .. } => {}
        }
    }

    /// A peer's message. Bad ones are dropped: a peer repeats what matters.
    fn message(&mut self, bytes: &[u8]) {
        let message = match decode_message(bytes) {
            Ok(message) => message,
            Err(error) => return tracing::warn!(%error, "dropped a message"),
        };
        let from = message.from;
        let kind = message.get_msg_type();
        if message.to != self.raw.raft.id || self.was_removed(from) {
            return tracing::debug!(
                from,
                to = message.to,
                "dropped a message from or to an unknown controller"
            );
        }
        if kind == MessageType::MsgHeartbeat && message.commit > self.raw.raft.raft_log.last_index() {
            return tracing::error!(
                from,
                "dropped a heartbeat beyond this log: have entries been lost here?"
            );
        }
        self.heard.insert(from, 0);
        if let Err(error) = self.raw.step(message) {
            tracing::debug!(from, %error, "raft refused a message");
        }
        if kind == MessageType::MsgAppendResponse
            && let Some(progress) = self.raw.raft.mut_prs().get_mut(from)
        {
            progress.next_idx = progress.next_idx.max(progress.matched + 1);
        }
    }

    fn leader(&self) -> Option<u64> {
        Some(self.raw.raft.leader_id).filter(|&id| id != raft::INVALID_ID)
    }

    /// Hands out everything raft has to say, up to the first thing that must be durable.
    fn settle(&mut self, out: &mut Vec<RaftOutput>) {
        self.observe(out);
        while self.unpersisted.is_none() && (self.raw.has_ready() || !self.committed.is_empty()) {
            let mut ready = self.raw.ready();
            self.reads.confirmed(ready.take_read_states());
            self.send_and_apply(ready.take_messages(), ready.take_committed_entries(), out);
            let entries = ready.take_entries();
            let raft_snapshot = ready.snapshot().clone();
            let snapshot = (!raft_snapshot.is_empty()).then(|| Arc::new(from_raft(raft_snapshot)));
            let state = self.raw.raft.hard_state();
            let changed = state.term != self.written.term || state.vote != self.written.vote;
            if entries.is_empty() && snapshot.is_none() && !changed && self.committed.is_empty() {
                self.advance(ready, out);
            } else {
                let hard_state = (state != self.written || snapshot.is_some()).then(|| state.clone());
                self.written = state;
                let batch = Batch { entries: entries.clone(), hard_state, voters: None };
                let number = ready.number();
                out.push(RaftOutput::Persist(Persist { number, snapshot: snapshot.clone(), batch }));
                self.unpersisted = Some(Unpersisted { number, ready, entries, snapshot });
            }
            self.observe(out);
        }
    }

    fn persisted(&mut self, number: u64, out: &mut Vec<RaftOutput>) -> Result<(), LogError> {
        let Some(Unpersisted { ready, entries, snapshot, .. }) =
            self.unpersisted.take_if(|unpersisted| unpersisted.number == number)
        else {
            return Ok(());
        };
        if let Some(snapshot) = snapshot {
            self.raw.mut_store().reload()?;
            (self.applied, self.applied_term) = (snapshot.index, snapshot.term);
            self.note_members();
            out.push(RaftOutput::Restore(snapshot));
        }
        self.raw.mut_store().appended(&entries);
        self.advance(ready, out);
        Ok(())
    }

    /// Tells raft that the work of `ready` is done.
    fn advance(&mut self, mut ready: Ready, out: &mut Vec<RaftOutput>) {
        send(&ready.take_persisted_messages(), out);
        let mut light = self.raw.advance_append(ready);
        self.send_and_apply(light.take_messages(), light.take_committed_entries(), out);
        self.raw.advance_apply_to(self.applied);
    }

    /// Holds both back while the entries have a change of the group whose commit index is not on disk.
    fn send_and_apply(&mut self, messages: Vec<Message>, committed: Vec<Entry>, out: &mut Vec<RaftOutput>) {
        self.unsent.extend(messages);
        self.committed.extend(committed);
        if self.committed.iter().any(|entry| is_change(entry) && entry.index > self.written.commit) {
            return;
        }

        send(&std::mem::take(&mut self.unsent), out);
        let entries = std::mem::take(&mut self.committed);
        self.apply(entries, out);
    }

    fn apply(&mut self, entries: Vec<Entry>, out: &mut Vec<RaftOutput>) {
        for entry in entries {
            debug_assert!(entry.index <= self.raw.store().last(), "applied before it is durable");
            debug_assert_eq!(entry.index, self.applied + 1, "applied out of order");
            (self.applied, self.applied_term) = (entry.index, entry.term);
            let id = self.proposed(&entry);
            let index = entry.index;
            let term = entry.term;
            let bytes = if self.is_member_change(&entry) { Vec::new() } else { entry.data.to_vec() };
            out.push(RaftOutput::Apply { index, term, id, bytes });
        }
        self.reads.serve(self.applied, out);
    }

    /// Whether this voter leads, and has applied what earlier leaders committed.
    fn leads(&self) -> bool {
        self.raw.raft.state == StateRole::Leader && self.leads_from.is_some_and(|index| self.applied >= index)
    }

    /// Notices gained and lost leadership.
    fn observe(&mut self, out: &mut Vec<RaftOutput>) {
        let raft = &self.raw.raft;
        if raft.state == StateRole::Leader {
            // Its first entry is the last one when it begins to lead: nothing was proposed since.
            self.leads_from.get_or_insert(raft.raft_log.last_index());
        } else {
            self.leads_from = None;
            self.reads.refuse(out);
            self.give_up(out);
        }
        let standing = Standing { term: self.raw.raft.term, leader: self.leader(), leading: self.leads() };
        if standing != self.standing {
            self.standing = standing;
            out.push(RaftOutput::Standing(standing));
        }
    }
}

fn send(messages: &[Message], out: &mut Vec<RaftOutput>) {
    out.extend(messages.iter().map(|message| RaftOutput::Send {
        to: message.to,
        message: encode_message(message),
        snapshot: message.get_msg_type() == MessageType::MsgSnapshot,
    }));
}
