//! Blobs and layers that no image names yet: what a build writes, fetches and sends before its result is registered.
//! A lease keeps all of them from garbage collection for as long as a [`Staging`] lives.

mod compress;
mod difference;
mod layer;
pub(crate) mod publish;

use std::io::Write;
use std::sync::Arc;

use agent_base::caller::Caller;
use bytes::Bytes;
use futures::FutureExt as _;
use tokio::sync::mpsc;

use super::draft::{DraftLayer, Hold};
use super::import::add_blob;
use super::lease::Lease;
use super::manifest::{self, Descriptor};
use super::registry::{Access, Credentials, Wanted};
use super::store::{ImageRecord, Origin};
use super::{Images, Inner, Platform, PullError, PushOptions, Reference, pull, push, variant};
use crate::content::{Digest, Expected};

pub use self::compress::Codec;

/// Bytes that are read at once, and how many such pieces may wait.
const PIECE: usize = 256 << 10;
const PIECES: usize = 4;

/// Why whoever writes a layer could not.
pub type PackFailure = Box<dyn std::error::Error + Send + Sync>;

/// See the module. Clones share the lease. Methods fail when the disk or a registry does.
#[derive(Debug, Clone)]
pub struct Staging {
    /// Where they go.
    pub images: Images,
    /// Keeps what the build relies on from being collected.
    pub hold: Hold,
    /// Whoever waits for the build.
    pub caller: Caller,
}

fn access<'a>(image: &'a Reference, login: Option<&'a Credentials>) -> Access<'a> {
    Access { image, login, mirrors: false, tell: &|_, _| {} }
}

impl Staging {
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Inner, &Lease, &Caller) -> Result<T, PullError> + Send + 'static,
    ) -> Result<T, PullError> {
        let this = self.clone();
        tokio::task::spawn_blocking(move || work(&this.images.inner, &this.hold.0, &this.caller)).await?
    }

    /// Stores a small blob.
    pub async fn put(&self, bytes: Vec<u8>) -> Result<Digest, PullError> {
        self.blocking(move |inner, lease, _| add_blob(inner.content.as_ref(), &bytes, lease)).await
    }

    /// Whether a blob is here. If so, it stays.
    pub fn has(&self, digest: &Digest) -> Result<bool, PullError> {
        self.hold.digest(digest);
        Ok(self.images.inner.content.size(digest)?.is_some())
    }

    /// A manifest, an index or a configuration.
    pub fn document(&self, digest: &Digest) -> Result<Vec<u8>, PullError> {
        Ok(self.images.inner.content.read_all(digest, super::config::MAX_CONFIG)?)
    }

    /// A blob in chunks; `None` in the stream is a read error.
    pub fn chunks(&self, digest: &Digest) -> Result<mpsc::Receiver<Option<Bytes>>, PullError> {
        Ok(chunks(self.images.inner.content.open_blob(digest)?))
    }

    /// Stores a blob that arrives in chunks, if it has this digest and size.
    pub async fn receive(
        &self,
        digest: &Digest,
        size: u64,
        mut chunks: mpsc::Receiver<Bytes>,
    ) -> Result<(), PullError> {
        self.hold.digest(digest);
        let expected = Expected { digest: Some(digest.clone()), size: Some(size) };
        self.blocking(move |inner, _, _| {
            let mut ingest = inner.content.begin(expected)?;
            while let Some(chunk) = chunks.blocking_recv() {
                ingest.write(&chunk)?;
            }
            Ok(ingest.finish().map(drop)?)
        })
        .await
    }

    /// The manifest or index that a registry has under this name.
    pub async fn fetch_manifest(
        &self,
        name: &Reference,
        login: Option<&Credentials>,
    ) -> Result<Vec<u8>, PullError> {
        Ok(self.images.inner.registry.manifest(access(name, login), name.digest()).boxed().await?.bytes)
    }

    /// Downloads a blob of this repository.
    pub async fn fetch(
        &self,
        name: &Reference,
        login: Option<&Credentials>,
        digest: &Digest,
        size: u64,
    ) -> Result<(), PullError> {
        self.hold.digest(digest);
        let wanted = Wanted { what: "blob", digest, size, done: 0 };
        pull::small::fetch(&self.images.inner, access(name, login), wanted).boxed().await
    }

    /// Stores and unpacks the layer whose tar archive `write` writes. It stays uncompressed until it is pushed.
    pub async fn layer(
        &self,
        write: impl FnOnce(&mut dyn Write) -> Result<(), PackFailure> + Send + 'static,
    ) -> Result<DraftLayer, PullError> {
        self.layer_like(None, write).await
    }

    /// As [`Staging::layer`]. If it differs little from the `similar` one, only the difference is unpacked.
    pub async fn layer_like(
        &self,
        similar: Option<Digest>,
        write: impl FnOnce(&mut dyn Write) -> Result<(), PackFailure> + Send + 'static,
    ) -> Result<DraftLayer, PullError> {
        self.blocking(move |inner, lease, caller| {
            layer::write(inner, lease, caller, similar, Box::new(write))
        })
        .await
    }

    /// Unpacks a layer whose blob is here, and checks it against its diff id.
    pub async fn unpack(&self, layer: &DraftLayer) -> Result<(), PullError> {
        self.hold.layer(layer);
        let unusable = |reason| PullError::Unusable { image: layer.diff_id.to_string(), reason };
        let blob: Descriptor =
            serde_json::from_value(layer.descriptor.clone()).map_err(|error| unusable(error.to_string()))?;
        let compression = manifest::compression(&blob.media_type).map_err(unusable)?;
        let layer = variant::Layer { blob, compression, diff_id: layer.diff_id.clone() };
        self.blocking(move |inner, _, caller| pull::unpack_stored(inner, &layer, caller)).await
    }

    /// Whether a layer is here, both as a blob and unpacked. If so, it stays.
    pub fn has_layer(&self, layer: &DraftLayer) -> Result<bool, PullError> {
        self.hold.layer(layer);
        let has_blob = layer.blob().map_or(Ok(false), |blob| self.has(&blob))?;
        Ok(has_blob && self.images.inner.snapshots.has_layer(&layer.diff_id))
    }

    async fn record(&self, root: &Digest) -> Result<ImageRecord, PullError> {
        let root = root.clone();
        self.blocking(move |inner, _, _| variant::describe(inner, &root, &Platform::host(), Origin::Here))
            .await
    }

    /// Makes a manifest or index an image of this host, with these names or with none.
    pub async fn register(&self, root: &Digest, names: &[Reference]) -> Result<(), PullError> {
        let record = self.record(root).await?;
        let store = &self.images.inner.store;
        if names.is_empty() {
            store.put(record.clone()).await?;
        }
        for name in names {
            store.put(ImageRecord { name: Some(name.clone()), ..record.clone() }).await?;
            self.images.tell("tag", &root.to_string(), &name.to_string());
        }
        Ok(())
    }

    /// Pushes a manifest or index, with all that it refers to.
    pub async fn push(
        &self,
        root: &Digest,
        name: &Reference,
        login: Option<Credentials>,
    ) -> Result<(), PullError> {
        let options = PushOptions { login, platform: None };
        push::upload(&self.images.inner, name, root.clone(), root.clone(), &options, &|_| {})
            .boxed()
            .await
            .map(drop)
    }

    /// The archive of [`Images::save`], of an image that is not registered.
    pub async fn save(
        &self,
        root: &Digest,
        names: Vec<Reference>,
    ) -> Result<mpsc::Receiver<Result<Bytes, PullError>>, PullError> {
        super::save::unregistered(Arc::clone(&self.images.inner), self.record(root).await?, names).await
    }
}

/// Reads on a blocking thread; `None` in the stream is a read error.
pub fn chunks(mut file: impl std::io::Read + Send + 'static) -> mpsc::Receiver<Option<Bytes>> {
    let (sender, pieces) = mpsc::channel(PIECES);
    tokio::task::spawn_blocking(move || {
        loop {
            let mut piece = vec![0; PIECE];
            let piece = match file.read(&mut piece) {
                Ok(0) => return,
                Ok(length) => {
                    piece.truncate(length);
                    Some(Bytes::from(piece))
                }
                Err(_) => None,
            };
            let is_last = piece.is_none();
            if sender.blocking_send(piece).is_err() || is_last {
                return;
            }
        }
    });
    pieces
}
