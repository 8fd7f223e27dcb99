//! The pull-through cache of the cluster's registry.
//!
//! Everything is fetched without a login, so only public images get in. A tag is resolved upstream each time, by a HEAD
//! request; its last digest is served only while that registry is down or at its pull limit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_base::now_ms;
use agent_records::{Batch, Durability};
use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;

use crate::content::{Digest, Expected};
use crate::graph::Node;
use crate::manifest::{MAX_MANIFEST, OWN_MANIFEST};
use crate::peer::Progress;
use crate::registry::{Access, Wanted};
use crate::{BlobWriter, Credentials, Images, Inner, OpenLayer, PullError, Reference};

const TABLE: &str = "registry-cache";
/// For upstream to resolve a tag whose last digest is known.
const RESOLVE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);
static ANONYMOUS: Credentials = Credentials::ANONYMOUS;

/// What is being fetched, so that many clients cost one request.
#[derive(Debug, Default)]
pub(crate) struct Downloads {
    /// By the first byte of a manifest's digest.
    manifests: [tokio::sync::Mutex<()>; 32],
    blobs: Mutex<BTreeMap<Digest, watch::Receiver<Progress>>>,
}

/// A tag, manifest or blob that upstream has shown to anybody; its key is the full reference.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Entry {
    digest: Digest,
    size: u64,
    /// Of a manifest.
    media_type: Option<String>,
    used_ms: u64,
}

/// A manifest from the cache.
#[derive(Debug, Clone)]
pub struct CachedManifest {
    /// Its digest.
    pub digest: Digest,
    /// As upstream calls it.
    pub media_type: String,
    /// Its content.
    pub bytes: Bytes,
}

fn access(image: &Reference) -> Access<'_> {
    Access { image, login: Some(&ANONYMOUS), mirrors: false, tell: &|_, _| {} }
}

impl Images {
    /// Whether the cluster's registry is a cache for the one with this host.
    #[must_use]
    pub fn is_cached_registry(&self, host: &str) -> bool {
        self.inner.registry.is_cached(host)
    }

    /// A manifest of a public image, by tag or digest.
    pub async fn cached_manifest(&self, name: &Reference) -> Result<CachedManifest, PullError> {
        let named = self.cache_entry(name).await?;
        let digest = self.current_digest(name, named.as_ref()).await?;
        let outcome = self.manifest_with_digest(name, named.as_ref(), digest.clone()).await;
        match named {
            Some(last) if last.digest != digest && outcome.as_ref().is_err_and(PullError::is_outage) => {
                self.manifest_with_digest(name, Some(&last), last.digest.clone()).await
            }
            _ => outcome,
        }
    }

    /// Reads or fetches a manifest, and records that `name`, whose entry is `named`, stands for it.
    async fn manifest_with_digest(
        &self,
        name: &Reference,
        named: Option<&Entry>,
        digest: Digest,
    ) -> Result<CachedManifest, PullError> {
        let locks = &self.inner.downloads.manifests;
        let _alone = locks[usize::from_str_radix(&digest.hex()[..2], 16).unwrap_or_default() % locks.len()]
            .lock()
            .await;
        let hold = self.hold();
        hold.digest(&digest);
        let known = self.cache_entry(&name.pinned(&digest)).await?.and_then(|entry| entry.media_type);
        let content = self.content();
        let wanted = digest.clone();
        let stored = spawn_blocking(move || content.read_all(&wanted, MAX_MANIFEST)).await?;
        let manifest = match known.zip(stored.ok()) {
            Some((media_type, bytes)) => CachedManifest { digest, media_type, bytes: bytes.into() },
            None => self.fetch_for_cache(name, digest).await?,
        };
        if named.is_none_or(|entry| entry.digest != manifest.digest || entry.used_ms + DAY_MS < now_ms()) {
            self.record_in_cache(name, &manifest).await?;
        }
        Ok(manifest)
    }

    /// The size of a blob that a cached manifest names; `name` has the blob's digest.
    ///
    /// # Errors
    /// [`PullError::NotFound`] when none does.
    pub async fn cached_blob_size(&self, name: &Reference) -> Result<u64, PullError> {
        Ok(self.cache_entry(name).await?.ok_or_else(|| PullError::NotFound { image: name.to_string() })?.size)
    }

    /// Reads such a blob, while it is downloaded if need be.
    ///
    /// # Errors
    /// As [`Images::cached_blob_size`], and when the download does not begin.
    pub async fn cached_blob(&self, name: &Reference) -> Result<OpenLayer, PullError> {
        let entry =
            self.cache_entry(name).await?.ok_or_else(|| PullError::NotFound { image: name.to_string() })?;
        let mut progress = self.download_once(name, entry);
        if progress.wait_for(|progress| !matches!(progress, Progress::Coming)).await.is_err() {
            let reason = "the blob is not cached, and its download failed; see the agent's log".to_owned();
            return Err(PullError::Unreachable { registry: name.domain().to_owned(), reason });
        }
        Ok(OpenLayer::following(progress))
    }

    fn download_once(&self, name: &Reference, entry: Entry) -> watch::Receiver<Progress> {
        let mut downloads = self.inner.downloads.blobs.lock();
        let progress = downloads.entry(entry.digest.clone()).or_insert_with(|| {
            let (sender, progress) = watch::channel(Progress::Coming);
            let inner = Arc::clone(&self.inner);
            let name = name.clone();
            tokio::spawn(async move {
                if let Err(error) = Box::pin(download(&inner, &name, &entry, sender)).await {
                    tracing::warn!(blob = %name, %error, "cannot fetch a blob for the cache");
                }
                inner.downloads.blobs.lock().remove(&entry.digest);
            });
            progress
        });
        progress.clone()
    }

    /// Upstream's list of the manifests that are about a public image; it is not cached.
    pub async fn public_referrers(&self, name: &Reference, subject: &Digest) -> Result<Vec<u8>, PullError> {
        Box::pin(self.inner.registry.referrers(access(name), subject)).await
    }

    /// Makes garbage of all that only the cache keeps.
    pub async fn empty_cache(&self) -> Result<(), PullError> {
        used_since(&self.inner, u64::MAX).await.map(drop)
    }

    async fn cache_entry(&self, name: &Reference) -> Result<Option<Entry>, PullError> {
        Ok(self.inner.records.table(TABLE).get(&name.full()).await?)
    }

    async fn current_digest(&self, name: &Reference, last: Option<&Entry>) -> Result<Digest, PullError> {
        let resolving = Box::pin(self.inner.registry.digest(access(name)));
        match (name.digest(), last) {
            (Some(digest), _) => Ok(digest.clone()),
            (None, None) => resolving.await,
            (None, Some(last)) => match tokio::time::timeout(RESOLVE_TIMEOUT, resolving).await {
                Ok(outcome) if !outcome.as_ref().is_err_and(PullError::is_outage) => outcome,
                _ => Ok(last.digest.clone()),
            },
        }
    }

    async fn fetch_for_cache(&self, name: &Reference, digest: Digest) -> Result<CachedManifest, PullError> {
        let fetched = Box::pin(self.inner.registry.manifest(access(name), Some(&digest))).await?;
        let media_type = fetched.content_type.filter(|it| it.starts_with("application/vnd."));
        let bytes = Bytes::from(fetched.bytes);
        let manifest = CachedManifest {
            digest: digest.clone(),
            media_type: media_type.unwrap_or_else(|| OWN_MANIFEST.to_owned()),
            bytes: bytes.clone(),
        };
        let content = self.content();
        spawn_blocking(move || content.write_all(&bytes, Expected { digest: Some(digest), size: None }))
            .await??;
        Ok(manifest)
    }

    async fn record_in_cache(&self, name: &Reference, manifest: &CachedManifest) -> Result<(), PullError> {
        let table = self.inner.records.table(TABLE);
        let entry = |digest: &Digest, size| Entry {
            digest: digest.clone(),
            size,
            media_type: None,
            used_ms: now_ms(),
        };
        let mut batch = Batch::default();
        for link in serde_json::from_slice::<Node>(&manifest.bytes).unwrap_or_default().leaves() {
            batch.put(&table, &name.pinned(&link.digest).full(), &entry(&link.digest, link.size))?;
        }
        let own = Entry {
            media_type: Some(manifest.media_type.clone()),
            ..entry(&manifest.digest, manifest.bytes.len() as u64)
        };
        batch.put(&table, &name.pinned(&manifest.digest).full(), &own)?;
        batch.put(&table, &name.full(), &own)?;
        Ok(self.inner.records.commit(batch, Durability::Volatile).await?)
    }
}

async fn download(
    inner: &Arc<Inner>,
    name: &Reference,
    entry: &Entry,
    progress: watch::Sender<Progress>,
) -> Result<(), PullError> {
    let lease = inner.leases.begin();
    lease.hold(&entry.digest);
    if let Some((file, bytes)) = crate::peer::open_file(inner, &entry.digest).await? {
        progress.send_replace(Progress::Here { file: Arc::new(file), bytes, whole: true });
        return Ok(());
    }
    let (sink, mut pieces) = mpsc::channel::<Bytes>(16);
    let content = Arc::clone(&inner.content);
    let Entry { digest, size, .. } = entry.clone();
    let writing = spawn_blocking(move || {
        let mut writer = BlobWriter::new(content)?;
        let file = writer.file();
        while let Some(piece) = pieces.blocking_recv().filter(|_| writer.size() < size) {
            writer.write(&[piece])?;
            // The last byte waits for the digest's check.
            progress.send_replace(Progress::Here {
                file: writer.file(),
                bytes: writer.size().min(size - 1),
                whole: false,
            });
        }
        writer
            .finish(&digest)
            .map(|()| drop(progress.send_replace(Progress::Here { file, bytes: size, whole: true })))
    });
    let wanted = Wanted { what: "blob", digest: &entry.digest, size, done: 0 };
    let fetched = inner.registry.blob(access(name), wanted, &sink, &|_| {}).await;
    drop(sink);
    match (fetched, writing.await?) {
        (Ok(()) | Err(PullError::Interrupted), written) => Ok(written?),
        (failed, _) => failed,
    }
}

/// What nobody has pulled for so long is collected.
const MAX_IDLE_MS: u64 = 30 * DAY_MS;

/// What the cache keeps from a collection.
pub(crate) async fn kept(inner: &Inner) -> Result<BTreeSet<Digest>, PullError> {
    used_since(inner, now_ms().saturating_sub(MAX_IDLE_MS)).await
}

const DAY_MS: u64 = 24 * 3600 * 1000;

/// Forgets all other entries.
async fn used_since(inner: &Inner, since_ms: u64) -> Result<BTreeSet<Digest>, PullError> {
    let table = inner.records.table(TABLE);
    let mut kept = BTreeSet::new();
    for (key, entry) in table.scan::<Entry>().await? {
        match entry.used_ms >= since_ms {
            true => _ = kept.insert(entry.digest),
            false => table.delete(&key, Durability::Volatile).await?,
        }
    }
    Ok(kept)
}
