//! Proposals: how they get into the log, and how each is found again when its entry is applied.

use raft::eraftpb::{Entry, Message, MessageType};
use raft::{RawNode, StateRole};

use super::Consensus;
use crate::step::{Proposal, RaftOutput};
use crate::storage::LogView;

/// A proposal that is in the log.
#[derive(Debug)]
pub(super) struct Pending {
    index: u64,
    term: u64,
    id: u64,
}

impl Consensus {
    /// Puts changes into the log, in this order. raft gets them as one message and sends each peer one about them all:
    /// one by one, a thousand proposals would be two thousand messages, each with an answer.
    pub(super) fn propose(&mut self, proposals: Vec<Proposal>, out: &mut Vec<RaftOutput>) {
        let (empty, full): (Vec<_>, Vec<_>) =
            proposals.into_iter().partition(|proposal| proposal.bytes.is_empty());
        empty.iter().for_each(|proposal| self.refuse(proposal.id, out));
        if full.is_empty() {
            return;
        }
        let ids: Vec<u64> = full.iter().map(|proposal| proposal.id).collect();
        let entry = |proposal: Proposal| Entry { data: proposal.bytes.into(), ..Entry::default() };
        let mut message = Message { from: self.raw.raft.id, ..Message::default() };
        message.set_msg_type(MessageType::MsgPropose);
        message.set_entries(full.into_iter().map(entry).collect());
        self.append(&ids, out, |raw| raw.raft.step(message).is_ok());
    }

    /// Puts one entry for each id into the log, by `propose`, or says that they were dropped.
    pub(super) fn append(
        &mut self,
        ids: &[u64],
        out: &mut Vec<RaftOutput>,
        propose: impl FnOnce(&mut RawNode<LogView>) -> bool,
    ) {
        let before = self.raw.raft.raft_log.last_index();
        // raft would forward them to the leader, and this voter would never learn what became of them.
        let taken = self.raw.raft.state == StateRole::Leader && propose(&mut self.raw);
        let last = self.raw.raft.raft_log.last_index();
        let term = self.raw.raft.term;
        if taken && (before + 1..=last).count() == ids.len() {
            let pending = (before + 1..).zip(ids).map(|(index, &id)| Pending { index, term, id });
            self.proposals.extend(pending);
        } else {
            ids.iter().for_each(|&id| self.refuse(id, out));
        }
    }

    fn refuse(&self, id: u64, out: &mut Vec<RaftOutput>) {
        out.push(RaftOutput::Dropped { id, leader: self.leader(), unconfirmed: false });
    }

    /// Says of what is in the log that nobody knows what will become of it: this voter does not lead any more.
    pub(super) fn give_up(&mut self, out: &mut Vec<RaftOutput>) {
        let leader = self.leader();
        let lost = self.proposals.drain(..);
        out.extend(lost.map(|Pending { id, .. }| RaftOutput::Dropped { id, leader, unconfirmed: true }));
    }

    /// The caller's name for the entry that is applied next, if it is one that was proposed here.
    pub(super) fn proposed(&mut self, entry: &Entry) -> Option<u64> {
        let ours = |pending: &mut Pending| pending.index == entry.index && pending.term == entry.term;
        self.proposals.pop_front_if(ours).map(|pending| pending.id)
    }
}
