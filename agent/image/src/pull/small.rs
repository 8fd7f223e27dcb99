//! Blobs that are kept as they are and not unpacked: configurations, and what attestations consist of.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;

use crate::content::{ContentError, Digest, Expected};
use crate::registry::{Access, Wanted};
use crate::{Inner, PullError};

use super::Asked;

/// Pieces of the network that may wait for the disk.
const WAITING: usize = 16;

/// Makes sure that a blob is here; `what` names it in messages.
pub(super) async fn ensure(
    inner: &Arc<Inner>,
    asked: Asked<'_>,
    what: &'static str,
    digest: &Digest,
    size: u64,
) -> Result<(), PullError> {
    let worker = Arc::clone(inner);
    let wanted = digest.clone();
    if tokio::task::spawn_blocking(move || worker.content.size(&wanted)).await?? == Some(size) {
        return Ok(());
    }
    if let Some(bytes) = super::from_nodes::document(asked, digest, size).await? {
        let worker = Arc::clone(inner);
        let expected = Expected { digest: Some(digest.clone()), size: Some(size) };
        let written = tokio::task::spawn_blocking(move || worker.content.write_all(&bytes, expected)).await?;
        return written.map(drop).map_err(|fault| PullError::arriving(what, digest, fault));
    }
    let wanted = Wanted { what, digest, size, done: 0 };
    match fetch(inner, asked.access(true), wanted).await {
        // A mirror may have sent it; the registry itself is asked before that is believed.
        Err(PullError::Damaged { .. }) if inner.registry.has_mirrors(asked.name) => {
            fetch(inner, asked.access(false), wanted).await
        }
        outcome => outcome,
    }
}

pub(crate) async fn fetch(
    inner: &Arc<Inner>,
    access: Access<'_>,
    wanted: Wanted<'_>,
) -> Result<(), PullError> {
    let (sink, mut pieces) = mpsc::channel::<Bytes>(WAITING);
    let expected = Expected { digest: Some(wanted.digest.clone()), size: Some(wanted.size) };
    let worker = Arc::clone(inner);
    let taking = tokio::task::spawn_blocking(move || -> Result<(), ContentError> {
        let mut ingest = worker.content.begin(expected)?;
        while let Some(piece) = pieces.blocking_recv() {
            ingest.write(&piece)?;
        }
        ingest.finish().map(drop)
    });
    let fetched = inner.registry.blob(access, wanted, &sink, &|_| {}).await;
    drop(sink);
    let taken = taking.await?.map_err(|fault| PullError::arriving(wanted.what, wanted.digest, fault));
    match fetched {
        // The other side stopped taking, and knows why.
        Err(PullError::Interrupted) => taken,
        Err(error) => Err(error),
        Ok(()) => taken,
    }
}
