//! Storing an image for the cluster: missing blobs come from other nodes or from the client, each verified by its
//! digest, and the record is written last. What an interrupted transfer brought is kept as that of a pull is.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_base::caller::Caller;
use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::{Blob, WAITING};
use crate::content::{ContentError, Digest, Expected};
use crate::error::no_registry;
use crate::lease::Lease;
use crate::peer::{Peers, gather};
use crate::registry::Wanted;
use crate::store::{ImageRecord, Origin};
use crate::{Images, Platform, PullError, Reference, graph, pull, variant};

/// Blobs of one image, of all its platforms.
pub(super) const MAX_BLOBS: usize = 4096;
/// Bytes of one blob.
const MAX_BLOB: u64 = 64 << 30;

/// An image that is arriving. Nothing of it is collected while this lives.
#[derive(Debug)]
pub struct Receiving {
    images: Images,
    name: Reference,
    id: Digest,
    lease: Arc<Lease>,
    missing: Vec<Blob>,
}

impl Images {
    /// Begins to store the image of the cluster that consists of `blobs`.
    ///
    /// # Errors
    /// When `name` is not a cluster reference, the blobs exceed the limits, or the store cannot be read.
    pub async fn receive(&self, name: &Reference, mut blobs: Vec<Blob>) -> Result<Receiving, PullError> {
        let id = name.digest().filter(|_| name.is_of_cluster()).cloned().ok_or_else(no_registry)?;
        if blobs.len() > MAX_BLOBS || blobs.iter().any(|blob| blob.size > MAX_BLOB) {
            let reason = format!("the limit is {MAX_BLOBS} blobs of {} GiB each", MAX_BLOB >> 30);
            return Err(PullError::Unusable { image: name.to_string(), reason });
        }
        let lease = Arc::new(self.inner.leases.begin());
        lease.hold_all(blobs.iter().map(|blob| &blob.digest));
        let content = Arc::clone(&self.inner.content);
        let look = move || {
            blobs.retain(|blob| !matches!(content.size(&blob.digest), Ok(Some(_))));
            blobs
        };
        let missing = tokio::task::spawn_blocking(look).await?;
        let name = name.pinned(&id);
        if !missing.is_empty() {
            self.inner.unfinished.begin(&name.full(), lease.held()).await?;
        }
        Ok(Receiving { images: self.clone(), name, id, lease, missing })
    }
}

impl Receiving {
    /// The blobs that were not here at the start, and that no peer has sent.
    pub fn missing(&self) -> &[Blob] {
        &self.missing
    }

    /// Takes what other nodes have; answers how many bytes that was. What they fail to send stays missing.
    pub async fn ask(&mut self, peers: &Peers) -> u64 {
        if peers.others.is_empty() {
            return 0;
        }
        let mut bytes = 0;
        for blob in std::mem::take(&mut self.missing) {
            let (sink, pieces) = mpsc::channel(WAITING);
            let wanted = Wanted { what: "blob", digest: &blob.digest, size: blob.size, done: 0 };
            let fetch = async move { gather(peers, wanted, Instant::now(), &[], &sink, &|_| {}).await };
            match tokio::join!(self.take(&blob, pieces), fetch).0 {
                Ok(()) => bytes += blob.size,
                Err(error) => {
                    tracing::debug!(blob = %blob.digest, %error, "no peer sent a blob; asking the client");
                    self.missing.push(blob);
                }
            }
        }
        bytes
    }

    /// Writes a blob that arrives piece by piece.
    pub async fn take(&self, blob: &Blob, mut pieces: mpsc::Receiver<Bytes>) -> Result<(), PullError> {
        let content = Arc::clone(&self.images.inner.content);
        let expected = Expected { digest: Some(blob.digest.clone()), size: Some(blob.size) };
        let write = move || -> Result<(), ContentError> {
            let mut ingest = content.begin(expected)?;
            while let Some(piece) = pieces.blocking_recv() {
                ingest.write(&piece)?;
            }
            ingest.finish().map(drop)
        };
        let written = tokio::task::spawn_blocking(write).await?;
        written.map_err(|fault| PullError::arriving("blob", &blob.digest, fault))
    }

    /// Unpacks the image and gives it its name. Answers whether this host can run it.
    pub async fn finish(self) -> Result<bool, PullError> {
        let inner = Arc::clone(&self.images.inner);
        let lease = Arc::clone(&self.lease);
        let id = self.id.clone();
        let (caller, _waiting) = Caller::new();
        let unpack = move || -> Result<ImageRecord, PullError> {
            let mut all = BTreeSet::new();
            graph::reach(inner.content.as_ref(), &id, &mut all)?;
            lease.hold_all(&all);
            for found in variant::all(inner.content.as_ref(), &id)? {
                lease.hold_all(&found.run.iter().flat_map(variant::Run::diff_ids).collect::<Vec<_>>());
            }
            pull::unpack(&inner, &id, &caller, &|_| {})?;
            // Of this origin, it is not removed when the disk fills.
            variant::describe(&inner, &id, &Platform::host(), Origin::Here)
        };
        let described = tokio::task::spawn_blocking(unpack).await?;
        let inner = &self.images.inner;
        inner.unfinished.end(&self.name.full()).await?;
        let record = ImageRecord { name: Some(self.name.clone()), ..described? };
        if record.layers.is_empty() {
            let reason = "it is not a runnable image".to_owned();
            return Err(PullError::Unusable { image: self.name.to_string(), reason });
        }
        let record = inner.store.put(record).await?;
        self.images.tell("load", &self.id.to_string(), &self.name.to_string());
        Ok(record.unpacked)
    }
}
