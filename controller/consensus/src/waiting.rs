//! Who waits for the `raft` thread: for a change to be committed, or for the state to be as new as a question.

use std::collections::HashMap;

use controller_core::Event;
use tokio::sync::oneshot;

use super::step::{Proposal, RaftInput};
use crate::store::{ProposeError, Request};

type Reply = oneshot::Sender<Result<Vec<Event>, ProposeError>>;

/// See the module.
#[derive(Default)]
pub(crate) struct Waiting {
    last: u64,
    replies: HashMap<u64, Reply>,
    reads: HashMap<u64, Vec<oneshot::Sender<bool>>>,
    /// Answers that leave when the state that they speak of is published.
    answers: Vec<(Reply, Result<Vec<Event>, ProposeError>)>,
    served: Vec<oneshot::Sender<bool>>,
}

impl Waiting {
    fn name(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    /// Makes inputs of requests: one for all proposals, one for all reads. Says whether the thread is to end.
    pub(super) fn take(&mut self, requests: &mut Vec<Request>, inputs: &mut Vec<RaftInput>) -> bool {
        let mut proposals = Vec::new();
        let mut readers = Vec::new();
        let mut stop = false;
        for request in requests.drain(..) {
            match request {
                Request::Propose { bytes, reply } => {
                    let id = self.name();
                    self.replies.insert(id, reply);
                    proposals.push(Proposal { id, bytes });
                }
                Request::Change { change, reply } => {
                    let id = self.name();
                    self.replies.insert(id, reply);
                    inputs.push(RaftInput::ChangeMembers { id, change });
                }
                Request::Read { reply } => readers.push(reply),
                Request::Transfer { to } => inputs.push(RaftInput::Transfer { to }),
                Request::Stop => stop = true,
            }
        }
        if !proposals.is_empty() {
            inputs.push(RaftInput::Propose(proposals));
        }
        if !readers.is_empty() {
            let id = self.name();
            self.reads.insert(id, readers);
            inputs.push(RaftInput::Read { id });
        }
        stop
    }

    /// Keeps the answer to a change until [`Waiting::send`].
    pub(super) fn answer(&mut self, id: u64, answer: Result<Vec<Event>, ProposeError>) {
        if let Some(reply) = self.replies.remove(&id) {
            self.answers.push((reply, answer));
        }
    }

    /// Keeps the answer to readers until [`Waiting::send`]. Dropped, they say that this controller cannot answer.
    pub(super) fn serve(&mut self, id: u64, served: bool) {
        let readers = self.reads.remove(&id).unwrap_or_default();
        self.served.extend(readers.into_iter().filter(|_| served));
    }

    /// Sends what was held back. Who asked may have gone away; the change stays.
    pub(super) fn send(&mut self) {
        for (reply, answer) in self.answers.drain(..) {
            let _ = reply.send(answer);
        }
        for reader in self.served.drain(..) {
            let _ = reader.send(true);
        }
    }
}
