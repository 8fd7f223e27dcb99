//! Messages on their way to other controllers: one bounded queue for each, filled by the `raft` thread, which never
//! waits, and emptied by whoever keeps up the connection.
//!
//! What does not fit is lost, and so is what is for a peer nobody connects to. Raft expects that of a network.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::mpsc;

/// Messages that may wait for one peer: a few seconds' worth.
const WAITING: usize = 1024;

/// One message for a peer.
#[derive(Debug, PartialEq, Eq)]
pub struct Letter {
    /// For its [`super::RaftInput::Message`].
    pub message: Vec<u8>,
    /// It holds a whole snapshot, and the leader waits to hear what became of it.
    pub snapshot: bool,
}

/// The queues; clones share them.
#[derive(Debug, Clone, Default)]
pub struct Outbox(Arc<Mutex<BTreeMap<u64, mpsc::Sender<Letter>>>>);

impl Outbox {
    /// Opens the queue to a peer; one that was there is closed.
    pub fn open(&self, to: u64) -> mpsc::Receiver<Letter> {
        let (sender, receiver) = mpsc::channel(WAITING);
        self.queues().insert(to, sender);
        receiver
    }

    /// Closes the queue to a peer.
    pub fn close(&self, to: u64) {
        self.queues().remove(&to);
    }

    /// Puts a message into the queue of a peer, if there is room.
    pub(super) fn send(&self, to: u64, letter: Letter) -> bool {
        self.queues().get(&to).is_some_and(|queue| queue.try_send(letter).is_ok())
    }

    fn queues(&self) -> MutexGuard<'_, BTreeMap<u64, mpsc::Sender<Letter>>> {
        self.0.lock()
    }
}
