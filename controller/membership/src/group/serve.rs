//! The Raft service: what other controllers send goes to the `raft` thread, as it is.

use std::cmp::Ordering;
use std::time::Duration;

use controller_ca::tls::Peer;
use controller_consensus::own::Exile;
use proto::v1::raft_server::Raft;
use proto::v1::{RaftMessages, RaftMessagesResponse, RaftSnapshotPiece, RaftSnapshotResponse};
use proto::{Reply, Streaming};
use tonic::{Request, Response, Status};

use super::{ADDRESS, INCARNATION, is_over_for};
use crate::Context;

/// The largest snapshot that is taken, in bytes; a State of a million tasks has some 500 MB.
const MAX_SNAPSHOT_BYTES: usize = 4 << 30;

/// How often a caller is looked up again: its call lasts for days, and it may be removed meanwhile.
const LOOK: Duration = Duration::from_secs(1);

impl Context {
    /// Refuses who does not belong here any more.
    fn admit<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let own = &self.own;
        let theirs = request.metadata().get(INCARNATION).and_then(|value| value.to_str().ok()?.parse().ok());
        match theirs.unwrap_or(0_u64).cmp(&own.incarnation) {
            Ordering::Less => return Err(Status::failed_precondition(Exile::LeftBehind.to_string())),
            Ordering::Greater => {
                own.exile.send_replace(Some(Exile::LeftBehind));
                return Err(Status::unavailable(
                    "the cluster was recovered without this controller, which is stopping",
                ));
            }
            Ordering::Equal => {}
        }
        let number = caller(request);
        self.stays(number)?;
        if let Some(address) = request.metadata().get(ADDRESS).and_then(|value| value.to_str().ok()) {
            own.heard.send_if_modified(|heard| {
                heard.insert(number, address.to_owned()).as_deref() != Some(address)
            });
        }
        Ok(())
    }

    /// Refuses who was removed.
    fn stays(&self, number: u64) -> Result<(), Status> {
        let store = &self.store;
        if is_over_for(number, &store.state(), &store.group().members) {
            return Err(Status::permission_denied(Exile::Removed.to_string()));
        }
        Ok(())
    }
}

/// The number of the controller that calls.
fn caller<T>(request: &Request<T>) -> u64 {
    let peer = request.extensions().get::<Peer>().and_then(|peer| peer.verified.as_deref());
    peer.and_then(|peer| peer.name.id.parse().ok()).unwrap_or(0)
}

#[tonic::async_trait]
impl Raft for Context {
    async fn messages(&self, request: Request<Streaming<RaftMessages>>) -> Reply<RaftMessagesResponse> {
        self.admit(&request)?;
        let number = caller(&request);
        let mut stream = request.into_inner();
        let mut look = tokio::time::interval(LOOK);
        loop {
            tokio::select! {
                _ = look.tick() => self.stays(number)?,
                message = stream.message() => match message? {
                    Some(RaftMessages { messages }) => self.store.deliver(messages),
                    None => return Ok(Response::new(RaftMessagesResponse {})),
                },
                () = self.closing.closed() => return Err(Status::unavailable("it is shutting down")),
            }
        }
    }

    async fn snapshot(&self, request: Request<Streaming<RaftSnapshotPiece>>) -> Reply<RaftSnapshotResponse> {
        self.admit(&request)?;
        let mut stream = request.into_inner();
        let mut message = Vec::new();
        while let Some(RaftSnapshotPiece { data }) = stream.message().await? {
            if message.len() + data.len() > MAX_SNAPSHOT_BYTES {
                return Err(Status::resource_exhausted("the snapshot is too large"));
            }
            message.extend(data);
        }
        self.store.deliver(vec![message]);
        Ok(Response::new(RaftSnapshotResponse {}))
    }
}
