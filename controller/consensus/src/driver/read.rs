//! Linearizable reads: the leader notes how far the log is committed, has a majority confirm that it still leads, and
//! lets the reader look once it has applied that much. Nothing is written for it.
//!
//! Every read has a context of its own that is never used again, so a late answer to an earlier one confirms nothing.

use std::collections::VecDeque;

use raft::ReadState;

use super::Consensus;
use crate::step::RaftOutput;

#[derive(Debug)]
struct Waiting {
    context: u64,
    id: u64,
    /// The log index to apply before the read; `None` until a majority has answered.
    index: Option<u64>,
}

/// Reads that wait, oldest first.
#[derive(Debug, Default)]
pub(super) struct Reads {
    contexts: u64,
    waiting: VecDeque<Waiting>,
}

impl Reads {
    fn begin(&mut self, id: u64) -> Vec<u8> {
        self.contexts += 1;
        self.waiting.push_back(Waiting { context: self.contexts, id, index: None });
        self.contexts.to_be_bytes().to_vec()
    }

    /// A majority has confirmed these.
    pub(super) fn confirmed(&mut self, states: Vec<ReadState>) {
        for state in states {
            let found = self.waiting.iter_mut().find(|read| read.context.to_be_bytes() == *state.request_ctx);
            if let Some(read) = found {
                read.index = Some(state.index);
            }
        }
    }

    /// Answers those whose index is applied.
    pub(super) fn serve(&mut self, applied: u64, out: &mut Vec<RaftOutput>) {
        self.waiting.retain(|read| {
            let served = read.index.is_some_and(|index| index <= applied);
            if served {
                out.push(RaftOutput::Read { id: read.id, served });
            }
            !served
        });
    }

    /// This voter does not lead any more.
    pub(super) fn refuse(&mut self, out: &mut Vec<RaftOutput>) {
        out.extend(self.waiting.drain(..).map(|read| RaftOutput::Read { id: read.id, served: false }));
    }
}

impl Consensus {
    /// Begins a read. A leader that has yet to apply what others committed cannot serve any.
    pub(super) fn read(&mut self, id: u64, out: &mut Vec<RaftOutput>) {
        if self.leads() {
            let context = self.reads.begin(id);
            self.raw.read_index(context);
        } else {
            out.push(RaftOutput::Read { id, served: false });
        }
    }
}
