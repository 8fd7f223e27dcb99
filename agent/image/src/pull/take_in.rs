//! Takes in one layer, in three stages joined by pipes and bounded channels:
//!
//! ```text
//! network ──▶ hash and store the blob ──▶ inflate and hash ──▶ parse and write files
//! or store        (this thread)         └─ a process that is locked up (unpack/child.rs) ─┘
//! ```
//!
//! Nothing of it is visible until all three are done and both digests are right; then the layer is committed. The first
//! stage reads to the end even if the others have failed: whether the bytes are what was asked for explains every
//! failure behind it. If the network's side is dropped, the stages end one after the other; what came of the blob is kept
//! aside, and the next try goes on from there.

use std::io::{self, Read, Write};

use agent_base::caller::Caller;
use bytes::Bytes;

use crate::content::{ContentError, Digest, Ingest};
use crate::peer::Growing;
use crate::snapshot::Writeback;
use crate::unpack::{Job, Unpacker, WorkFault};
use crate::variant::Layer;
use crate::{Inner, PullError};

/// Bytes that are handed on between two looks at the caller.
const PIECE: u64 = 1 << 20;

/// Where the blob comes from.
#[derive(Debug)]
pub(super) enum Source {
    /// Pieces from the network, which go on where the ingest is.
    Network(Box<dyn Ingest>, tokio::sync::mpsc::Receiver<Bytes>),
    /// It is in the content store already.
    Stored,
}

/// Takes in a layer; blocking. It ends soon when the caller has gone.
pub(super) fn run(inner: &Inner, layer: &Layer, source: Source, caller: &Caller) -> Result<(), PullError> {
    let is_new = matches!(source, Source::Network(..));
    let outcome = stages(inner, layer, source, caller);
    if is_new && outcome.is_err() && !caller.has_gone() {
        // A blob that cannot be unpacked is of no use to anybody.
        inner.content.delete(&layer.blob.digest)?;
    }
    outcome
}

fn stages(inner: &Inner, layer: &Layer, source: Source, caller: &Caller) -> Result<(), PullError> {
    let blob = &layer.blob.digest;
    let failed = |reason: String| PullError::Helper { layer: blob.clone(), reason };
    let incoming = inner.snapshots.begin_layer()?;
    let job = Job {
        compression: layer.compression,
        algorithm: Some(layer.diff_id.algorithm().name().to_owned()),
        limits: inner.limits.clone(),
    };
    let (worker, feed) =
        unpacker(inner).start(&job, incoming.directory()).map_err(|fault| failed(fault.to_string()))?;
    let feed = incoming.with_writeback(feed);
    match source {
        Source::Network(ingest, pieces) => store(inner, layer, ingest, pieces, feed),
        Source::Stored => replay(inner, blob, feed, caller),
    }?;
    let done =
        worker.finish(incoming.directory(), caller).map_err(|fault| unpack_error(fault, blob, caller))?;
    let actual = done.diff_id.ok_or_else(|| failed("it reported no digest".to_owned()))?;
    if actual != layer.diff_id {
        return Err(PullError::WrongLayer { layer: blob.clone(), expected: layer.diff_id.clone(), actual });
    }
    tracing::debug!(layer = %blob, entries = done.unpacked.entries, bytes = done.unpacked.bytes, "unpacked");
    Ok(incoming.commit(&layer.diff_id)?)
}

pub(crate) fn unpack_error(fault: WorkFault, blob: &Digest, caller: &Caller) -> PullError {
    let layer = blob.clone();
    match fault {
        _ if caller.has_gone() => PullError::Interrupted,
        WorkFault::Inflate(reason) => PullError::Inflate { layer, reason },
        WorkFault::Unpack(fault) => PullError::Unpack { layer, fault },
        WorkFault::Helper(reason) => PullError::Helper { layer, reason },
    }
}

pub(crate) fn unpacker(inner: &Inner) -> Unpacker {
    let given = inner.unpacker.get().cloned();
    #[cfg(test)]
    let given = given.or(Some(Unpacker::Thread));
    // Without a program it fails, and says that this one cannot be started.
    given.unwrap_or_else(|| Unpacker::Program("agent".into()))
}

/// First stage, from the network: hash, write, hand on; before that what an earlier try has left.
fn store(
    inner: &Inner,
    layer: &Layer,
    mut ingest: Box<dyn Ingest>,
    mut pieces: tokio::sync::mpsc::Receiver<Bytes>,
    next: Writeback,
) -> Result<(), PullError> {
    let arriving = |fault: ContentError| PullError::arriving("layer", &layer.blob.digest, fault);
    let shared = ingest.file().and_then(|file| inner.arrivals.begin(&layer.blob.digest, file));
    let mut next = Some(next);
    let mut hand_on = |piece: &[u8]| {
        shared.iter().for_each(|shared| shared.add(piece.len()));
        // The other side stopped reading, and says why.
        next.take_if(|next| next.write_all(piece).is_err());
    };
    ingest.replay(&mut hand_on)?;
    while let Some(piece) = pieces.blocking_recv() {
        ingest.write(&piece).map_err(arriving)?;
        hand_on(&piece);
    }
    ingest.finish().map_err(arriving)?;
    shared.into_iter().for_each(Growing::finish);
    Ok(())
}

/// First stage, from the store: the diff id will tell whether the disk kept it well.
fn replay(inner: &Inner, blob: &Digest, mut next: Writeback, caller: &Caller) -> Result<(), PullError> {
    let mut stored = inner.content.open_blob(blob)?;
    while !caller.has_gone() {
        match io::copy(&mut stored.by_ref().take(PIECE), &mut next) {
            Ok(0) => return Ok(()),
            Ok(_) => {}
            Err(fault) if fault.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
            Err(fault) => {
                return Err(ContentError::Blob { digest: blob.clone(), reason: fault.to_string() }.into());
            }
        }
    }
    Err(PullError::Interrupted)
}
