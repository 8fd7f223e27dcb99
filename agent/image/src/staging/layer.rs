//! A new layer: its archive goes into the content store and to the unpacking process at the same time.

use std::io::{self, Write};

use serde_json::json;

use super::PackFailure;
use super::compress::DEFERRED;
use crate::content::{Digest, Expected, Ingest};
use crate::lease::Lease;
use crate::manifest::{Compression, OWN_LAYER};
use crate::pull::take_in::{unpack_error, unpacker};
use crate::snapshot::{IncomingLayer, Writeback};
use crate::unpack::{Job, Worker};
use crate::{DraftLayer, Inner, PullError, commit};
use agent_base::caller::Caller;

/// Bytes that are written at once. A smaller layer that is here already, as the empty one often is, is not written at all.
const BUFFER: usize = 256 << 10;

type Pack = Box<dyn FnOnce(&mut dyn Write) -> Result<(), PackFailure>>;

fn failed(error: &dyn std::fmt::Display) -> PullError {
    PullError::Layer { reason: error.to_string() }
}

/// Blocking.
pub(super) fn write(
    inner: &Inner,
    lease: &Lease,
    caller: &Caller,
    pack: Pack,
) -> Result<DraftLayer, PullError> {
    let mut tee = Tee { inner, caller, buffer: Vec::new(), size: 0, sinks: None };
    pack(&mut tee).map_err(|error| failed(&error))?;
    let size = tee.size;
    let diff_id = tee.finish(lease)?;
    let descriptor =
        json!({"mediaType": OWN_LAYER, "digest": diff_id, "size": size, "annotations": {DEFERRED: "true"}});
    Ok(DraftLayer { diff_id, descriptor })
}

struct Tee<'a> {
    inner: &'a Inner,
    caller: &'a Caller,
    buffer: Vec<u8>,
    size: u64,
    sinks: Option<Sinks>,
}

/// Dropped in this order: the process has ended before its directory is removed.
struct Sinks {
    ingest: Box<dyn Ingest>,
    feed: Writeback,
    worker: Worker,
    incoming: IncomingLayer,
}

impl Sinks {
    fn open(inner: &Inner) -> Result<Self, PullError> {
        let incoming = inner.snapshots.begin_layer()?;
        // The archive is not compressed, so its digest in the content store is its diff id.
        let job = Job { compression: Compression::None, algorithm: None, limits: inner.limits.clone() };
        let ingest = inner.content.begin(Expected::default())?;
        let (worker, feed) =
            unpacker(inner).start(&job, incoming.directory()).map_err(|error| failed(&error))?;
        Ok(Self { ingest, feed: incoming.with_writeback(feed), worker, incoming })
    }
}

impl Tee<'_> {
    fn drain(&mut self) -> Result<Sinks, PullError> {
        let mut sinks = self.sinks.take().map_or_else(|| Sinks::open(self.inner), Ok)?;
        // A process that has stopped reading says why at the end.
        let _ = sinks.feed.write_all(&self.buffer);
        sinks.ingest.write(&self.buffer)?;
        self.buffer.clear();
        Ok(sinks)
    }

    fn finish(mut self, lease: &Lease) -> Result<Digest, PullError> {
        if self.sinks.is_none() {
            let digest = Digest::of(&self.buffer);
            lease.hold(&digest);
            if self.inner.snapshots.has_layer(&digest) && self.inner.content.size(&digest)?.is_some() {
                return Ok(digest);
            }
        }
        let sinks = self.drain()?;
        drop(sinks.feed);
        let digest = commit::finish(self.inner, sinks.ingest, lease)?;
        let unpacked = sinks.worker.finish(sinks.incoming.directory(), self.caller);
        unpacked.map_err(|fault| unpack_error(fault, &digest, self.caller))?;
        sinks.incoming.commit(&digest)?;
        Ok(digest)
    }
}

impl Write for Tee<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.buffer.extend_from_slice(bytes);
        self.size += bytes.len() as u64;
        if self.buffer.len() >= BUFFER {
            self.caller.check()?;
            self.sinks = Some(self.drain().map_err(io::Error::other)?);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
