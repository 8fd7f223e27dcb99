//! The way to one other controller: its queue is emptied into one long call. When that breaks, another one is made; what
//! waited in the queue meanwhile is still sent, for most of it is of use.

use std::time::Duration;

use controller_ca::node_client::{Destination, NodeClients};
use controller_consensus::Letter;
use controller_consensus::own::{Exile, Own};
use controller_consensus::store::Store;
use futures::stream;
use proto::v1::raft_client::RaftClient;
use proto::v1::{RaftMessages, RaftSnapshotPiece};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Status};

use super::{ADDRESS, INCARNATION};

/// Before the next attempt. Short: an election may wait for it.
const PAUSE: Duration = Duration::from_millis(100);
/// The size of a batch of Raft messages, unless a single one is larger.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// Messages of the call under way; beyond them the queue fills, and then letters are lost.
const AHEAD: usize = 8;
/// Bytes of a snapshot in one piece.
const PIECE: usize = 1 << 20;

/// Runs until the queue is closed.
pub(super) async fn run(
    number: u64,
    peer: Destination,
    clients: NodeClients,
    store: Store,
    own: Own,
    mut letters: mpsc::Receiver<Letter>,
) {
    let mut said = String::new();
    loop {
        let Ok(channel) = clients.channel(&peer) else {
            tracing::error!(address = peer.address, "controller {number} has no usable address");
            return;
        };
        let link = Link { number, client: RaftClient::new(channel), store: &store, own: &own };
        let Some(status) = link.hold(&mut letters).await else { return };
        match status.code() {
            Code::PermissionDenied => _ = own.exile.send_replace(Some(Exile::Removed)),
            Code::FailedPrecondition => _ = own.exile.send_replace(Some(Exile::LeftBehind)),
            // Once, not ten times a second.
            _ if said != status.message() => {
                status.message().clone_into(&mut said);
                tracing::info!(why = said, "no connection to controller {number}");
            }
            _ => {}
        }
        tokio::time::sleep(PAUSE).await;
    }
}

struct Link<'a> {
    number: u64,
    client: RaftClient,
    store: &'a Store,
    own: &'a Own,
}

impl Link<'_> {
    /// Sends letters until the call ends, which is answered, or the queue does.
    async fn hold(mut self, letters: &mut mpsc::Receiver<Letter>) -> Option<Status> {
        let (sender, messages) = mpsc::channel(AHEAD);
        let mut client = self.client.clone();
        let request = marked(ReceiverStream::new(messages), self.own);
        let mut call = std::pin::pin!(client.messages(request));
        loop {
            let first = tokio::select! {
                ended = &mut call => return Some(verdict(ended)),
                first = letters.recv() => first?,
            };
            let messages = self.gather(first, letters);
            if messages.is_empty() {
                continue;
            }
            tokio::select! {
                ended = &mut call => return Some(verdict(ended)),
                // An error means that the call has ended, which the next turn sees.
                _ = sender.send(RaftMessages { messages }) => {}
            }
        }
    }

    /// The letter and what waits behind it. Snapshots go by a call of their own.
    fn gather(&mut self, first: Letter, letters: &mut mpsc::Receiver<Letter>) -> Vec<Vec<u8>> {
        let mut messages = Vec::new();
        let mut bytes = 0;
        let mut next = Some(first);
        while let Some(Letter { message, snapshot }) = next {
            bytes += message.len();
            if snapshot {
                let send = send_snapshot(self.number, self.client.clone(), message, self.own.clone());
                let store = self.store.clone();
                let number = self.number;
                tokio::spawn(async move { store.snapshot_sent(number, send.await).await });
            } else {
                messages.push(message);
            }
            next = if bytes < MAX_BATCH_BYTES { letters.try_recv().ok() } else { None };
        }
        messages
    }
}

async fn send_snapshot(number: u64, mut client: RaftClient, message: Vec<u8>, own: Own) -> bool {
    let bytes = message.len();
    let pieces = (0..bytes.div_ceil(PIECE)).map(move |piece| {
        let end = bytes.min((piece + 1) * PIECE);
        RaftSnapshotPiece { data: message[piece * PIECE..end].to_vec() }
    });
    match client.snapshot(marked(stream::iter(pieces), &own)).await {
        Ok(_) => tracing::info!(bytes, "controller {number} got a snapshot"),
        Err(status) => {
            tracing::info!(bytes, why = status.message(), "controller {number} did not get a snapshot");
            return false;
        }
    }
    true
}

fn marked<T>(message: T, own: &Own) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(INCARNATION, own.incarnation.into());
    // One that cannot stand there cannot be dialled either.
    if let Ok(address) = own.address.borrow().parse() {
        request.metadata_mut().insert(ADDRESS, address);
    }
    request
}

fn verdict<T>(ended: Result<T, Status>) -> Status {
    ended.err().unwrap_or_else(|| Status::unavailable("it ended the call"))
}
