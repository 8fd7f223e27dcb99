//! A new layer: its archive goes into the content store and to the unpacking process at the same time. With a similar layer to
//! build on, it is stored first, and then only what differs is unpacked.

use std::io::{self, Read as _, Write};

use serde_json::json;

use super::compress::DEFERRED;
use super::{PackFailure, difference};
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
/// A smaller layer is unpacked too quickly for a delta to be worth one more directory in every mount.
const MIN_BASE_BYTES: u64 = 1 << 20;

type Pack = Box<dyn FnOnce(&mut dyn Write) -> Result<(), PackFailure>>;

fn failed(error: &dyn std::fmt::Display) -> PullError {
    PullError::Layer { reason: error.to_string() }
}

/// Blocking.
pub(super) fn write(
    inner: &Inner,
    lease: &Lease,
    caller: &Caller,
    similar: Option<Digest>,
    pack: Pack,
) -> Result<DraftLayer, PullError> {
    let base = similar.and_then(|similar| hold_base(inner, lease, similar));
    let mut tee = Tee { inner, caller, base, buffer: Vec::new(), size: 0, sinks: None };
    pack(&mut tee).map_err(|error| failed(&error))?;
    let size = tee.size;
    let diff_id = tee.finish(lease)?;
    let descriptor =
        json!({"mediaType": OWN_LAYER, "digest": diff_id, "size": size, "annotations": {DEFERRED: "true"}});
    Ok(DraftLayer { diff_id, descriptor })
}

/// The whole layer behind `similar`, if it can be the base of a delta.
fn hold_base(inner: &Inner, lease: &Lease, similar: Digest) -> Option<Digest> {
    let base = inner.snapshots.base_of(&similar).unwrap_or(similar);
    lease.hold(&base);
    let is_whole = inner.snapshots.has_layer(&base) && inner.snapshots.base_of(&base).is_none();
    (is_whole && inner.content.size(&base).ok()?? >= MIN_BASE_BYTES).then_some(base)
}

/// Unpacks a stored archive: as a delta over `base` if it can be one, and else whole.
fn unpack_over(
    inner: &Inner,
    caller: &Caller,
    layer: &Digest,
    size: u64,
    base: &Digest,
) -> Result<(), PullError> {
    let open = |digest| move || inner.content.open_blob(digest).ok();
    let parts = difference::find(&open(base), &open(layer), &inner.limits);
    let mut unpacking = Unpacking::start(inner)?;
    for part in parts.as_deref().unwrap_or(std::slice::from_ref(&(0..size))) {
        let mut bytes = inner.content.open_blob_at(layer, part.start)?.take(difference::length(part));
        match io::copy(&mut bytes, &mut unpacking.feed) {
            // A process that has stopped reading says why at the end.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => break,
            copied => copied.map_err(|error| failed(&error))?,
        };
    }
    unpacking.finish(caller, layer, parts.map(|_| base))
}

/// Dropped in this order: the process has ended before its directory is removed.
struct Unpacking {
    feed: Writeback,
    worker: Worker,
    incoming: IncomingLayer,
}

impl Unpacking {
    fn start(inner: &Inner) -> Result<Self, PullError> {
        let incoming = inner.snapshots.begin_layer()?;
        // The archive is not compressed, so its digest in the content store is its diff id.
        let job = Job { compression: Compression::None, algorithm: None, limits: inner.limits.clone() };
        let (worker, feed) =
            unpacker(inner).start(&job, incoming.directory()).map_err(|error| failed(&error))?;
        Ok(Self { feed: incoming.with_writeback(feed), worker, incoming })
    }

    fn finish(self, caller: &Caller, layer: &Digest, base: Option<&Digest>) -> Result<(), PullError> {
        drop(self.feed);
        let unpacked = self.worker.finish(self.incoming.directory(), caller);
        unpacked.map_err(|fault| unpack_error(fault, layer, caller))?;
        Ok(self.incoming.commit_over(layer, base)?)
    }
}

struct Tee<'a> {
    inner: &'a Inner,
    caller: &'a Caller,
    base: Option<Digest>,
    buffer: Vec<u8>,
    size: u64,
    sinks: Option<Sinks>,
}

struct Sinks {
    ingest: Box<dyn Ingest>,
    /// `None` with a base.
    unpacking: Option<Unpacking>,
}

impl Tee<'_> {
    fn open(&self) -> Result<Sinks, PullError> {
        let unpacking = self.base.is_none().then(|| Unpacking::start(self.inner)).transpose()?;
        Ok(Sinks { ingest: self.inner.content.begin(Expected::default())?, unpacking })
    }

    fn drain(&mut self) -> Result<Sinks, PullError> {
        let mut sinks = self.sinks.take().map_or_else(|| self.open(), Ok)?;
        if let Some(unpacking) = &mut sinks.unpacking {
            // A process that has stopped reading says why at the end.
            let _ = unpacking.feed.write_all(&self.buffer);
        }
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
        let digest = commit::finish(self.inner, sinks.ingest, lease)?;
        if let Some(unpacking) = sinks.unpacking {
            unpacking.finish(self.caller, &digest, None)?;
        } else if let Some(base) = self.base.filter(|_| !self.inner.snapshots.has_layer(&digest)) {
            unpack_over(self.inner, self.caller, &digest, self.size, &base)?;
        }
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
