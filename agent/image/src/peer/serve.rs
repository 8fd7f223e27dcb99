//! Layers for other hosts.
//!
//! # What may be read
//! Layers of images that came from a registry, and nothing else of the content store: no manifest, no configuration, and
//! nothing that was built, committed, imported or loaded here. Who asks must name the digest of the layer. Digests of
//! layers cannot be guessed, and stand in the image's manifest, which registries give to nobody but who may have the
//! image; the digest of the manifest itself, by which images are pinned, listed and logged, opens nothing here. So
//! whoever can ask for a layer could have had it from the registry, and a host gets no more by asking others than its
//! own tasks entitle it to.
//!
//! There are two exceptions, of which every blob may be read: an image that was distributed to the cluster (`cluster.rs`),
//! and one for which the asking host has a grant from a controller ([`Images::was_pulled_with`]).

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::PeerFault;
use super::arriving::Progress;
use crate::content::Digest;
use crate::store::{ImageRecord, Origin, is_distributed};
use crate::{Images, Inner, PullError, Reference, graph};

/// Bytes that are read at once. Some such pieces of each layer wait for the disk of the host that asked.
const PIECE: usize = 64 << 10;
/// The longest that a request may wait for a pull that does not exist yet.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A layer that is read for another host.
#[derive(Debug)]
pub struct OpenLayer {
    progress: watch::Receiver<Progress>,
    /// The next byte.
    offset: u64,
}

impl Images {
    /// Opens any blob, and returns it with its size. The caller decides who may read it.
    pub async fn open_blob(&self, digest: &Digest) -> Result<Option<(OpenLayer, u64)>, PullError> {
        Ok(open_file(&self.inner, digest).await?.map(|(file, bytes)| (OpenLayer::whole(file, bytes), bytes)))
    }

    /// Whether a blob is a part of `REPOSITORY@DIGEST`, as this host pulled it from that repository.
    pub async fn was_pulled_with(&self, image: &Reference, blob: &Digest) -> Result<bool, PullError> {
        pulled_with(&self.inner, &image.repository(), image.digest(), blob).await
    }

    /// Opens a layer for another host, from byte `offset` on. One that is still arriving, or will, is opened only for a
    /// host with a lower `place` than this one's; see the module `peer`. One that this host has not heard of is waited
    /// for, since both may just have been told to run the image: at most for `timeout`, and never for a request with
    /// place 0.
    ///
    /// # Errors
    /// [`PeerFault::Absent`], and [`PeerFault::Failed`] when the store cannot be read.
    pub async fn open_layer(
        &self,
        digest: &Digest,
        offset: u64,
        place: u64,
        timeout: Duration,
    ) -> Result<OpenLayer, PeerFault> {
        let until = Instant::now() + timeout.min(TIMEOUT);
        let mut news = self.inner.arrivals.news();
        loop {
            let coming = self.inner.arrivals.find(digest);
            let stored = stored(&self.inner, digest, coming.is_some()).await;
            if let Some((file, bytes)) = stored.map_err(|error| PeerFault::Failed(error.to_string()))? {
                return Ok(OpenLayer::whole(file, bytes).at(offset));
            }
            match coming {
                Some((own, progress)) if own > place && place > 0 => {
                    return Ok(OpenLayer { progress, offset });
                }
                Some(_) => return Err(PeerFault::Absent),
                None if place == 0 => return Err(PeerFault::Absent),
                None => {}
            }
            match timeout_at(until, news.changed()).await {
                Ok(Ok(())) => {}
                _ => return Err(PeerFault::Absent),
            }
        }
    }
}

/// Whether a blob is a part of an image that was pulled from a repository; with an `id`, of that image.
pub(crate) async fn pulled_with(
    inner: &Arc<Inner>,
    repository: &str,
    id: Option<&Digest>,
    blob: &Digest,
) -> Result<bool, PullError> {
    let mut records = inner.store.records().await?;
    records.retain(|record| {
        id.is_none_or(|id| id == record.id()) && record.sources().any(|source| source == repository)
    });
    // Only what the registry has sent: an index may also name manifests that are here for other reasons.
    Ok(records.iter().any(|record| record.id() == blob || record.blobs.contains(blob)))
}

/// A blob's file, with its size.
pub(crate) async fn open_file(inner: &Inner, digest: &Digest) -> Result<Option<(File, u64)>, PullError> {
    let content = Arc::clone(&inner.content);
    let digest = digest.clone();
    tokio::task::spawn_blocking(move || Ok(content.file(&digest)?.zip(content.size(&digest)?))).await?
}

/// The layer, if all of it is here and may be read by others.
async fn stored(
    inner: &Arc<Inner>,
    digest: &Digest,
    is_layer: bool,
) -> Result<Option<(File, u64)>, PullError> {
    let Some(opened) = open_file(inner, digest).await? else { return Ok(None) };
    if is_layer {
        return Ok(Some(opened));
    }
    let records = inner.store.records().await?;
    let may_be_read =
        records.iter().any(|record| names_layer(record, digest)) || is_shared(inner, records, digest).await?;
    Ok(may_be_read.then_some(opened))
}

/// Whether the image came from a registry and this is a layer of it.
fn names_layer(record: &ImageRecord, digest: &Digest) -> bool {
    let documents = [record.id(), &record.manifest, &record.config];
    record.origin == Origin::Registry && record.blobs.contains(digest) && !documents.contains(&digest)
}

impl OpenLayer {
    pub(crate) fn following(progress: watch::Receiver<Progress>) -> Self {
        Self { progress, offset: 0 }
    }

    fn whole(file: File, bytes: u64) -> Self {
        Self::following(watch::channel(Progress::Here { file: Arc::new(file), bytes, whole: true }).1)
    }

    /// The same, from this byte on.
    #[must_use]
    pub fn at(self, offset: u64) -> Self {
        Self { offset, ..self }
    }

    /// The next bytes; `None` at the end. Waits for those that are still to arrive; a call that is dropped loses nothing.
    pub async fn next(&mut self) -> Result<Option<Bytes>, PeerFault> {
        self.read(PIECE).await
    }

    /// As [`OpenLayer::next`], with at most so many bytes.
    ///
    /// # Errors
    /// The same.
    pub async fn read(&mut self, most: usize) -> Result<Option<Bytes>, PeerFault> {
        let offset = self.offset;
        let is_news = |progress: &Progress| match progress {
            Progress::Coming => false,
            Progress::Here { bytes, whole, .. } => *whole || *bytes > offset,
        };
        let progress = self.progress.wait_for(is_news).await.map(|progress| progress.clone());
        let Ok(Progress::Here { file, bytes, .. }) = progress else { return Err(PeerFault::Absent) };
        let length = usize::try_from(bytes.saturating_sub(offset)).unwrap_or(most).min(most);
        if length == 0 {
            return Ok(None);
        }
        let read = tokio::task::spawn_blocking(move || {
            let mut piece = vec![0; length];
            file.read_exact_at(&mut piece, offset).map(|()| piece)
        });
        let piece = read.await.map_err(|fault| PeerFault::Failed(fault.to_string()))?;
        let piece = piece.map_err(|fault| PeerFault::Failed(format!("cannot read the layer: {fault}")))?;
        self.offset += length as u64;
        Ok(Some(Bytes::from(piece)))
    }
}

/// Whether a blob belongs to an image that was distributed.
pub(crate) async fn is_shared(
    inner: &Arc<Inner>,
    mut records: Vec<ImageRecord>,
    digest: &Digest,
) -> Result<bool, PullError> {
    records.retain(is_distributed);
    if records.iter().any(|record| record.id() == digest || record.blobs.contains(digest)) {
        return Ok(true);
    }
    // A record lists the blobs of one platform only.
    records.retain(|record| *record.id() != record.manifest);
    let content = Arc::clone(&inner.content);
    let digest = digest.clone();
    tokio::task::spawn_blocking(move || {
        let mut all = BTreeSet::new();
        records.iter().try_for_each(|record| graph::reach(content.as_ref(), record.id(), &mut all))?;
        Ok(all.contains(&digest))
    })
    .await?
}
