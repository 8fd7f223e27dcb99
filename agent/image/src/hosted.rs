//! What this node keeps for the cluster's registry. It lies in the content store beside the host's own images, as it was
//! pushed: nothing is unpacked, and a layer that both have is stored once.
//!
//! A **copy** is a record, named `REPOSITORY@DIGEST`, that keeps one manifest and its blobs from being collected.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read as _, Seek as _};
use std::num::NonZeroU64;
use std::sync::Arc;

use agent_records::{Batch, Durability};
use rustix::fs::{Advice, fadvise, fstatvfs};

use crate::content::{Algorithm, ContentError, ContentStore, Digest, Expected, Ingest};
use crate::{Images, Inner, PullError};

const TABLE: &str = "registry-copies";
/// Uploads leave this much of the disk to containers and volumes, or a twentieth of it if that is less.
const MIN_FREE_BYTES: u64 = 1 << 30;
/// After so many bytes the kernel is told to start writing, so that the final sync has little to wait for.
const WRITEBACK_BYTES: u64 = 16 << 20;

impl Images {
    /// The content store. Whoever adds a blob must [hold](Images::hold) it until a record names it.
    pub fn content(&self) -> Arc<dyn ContentStore> {
        Arc::clone(&self.inner.content)
    }

    /// All copies, each with the digests that it keeps.
    ///
    /// # Errors
    /// When the records cannot be read.
    pub async fn copies(&self) -> Result<Vec<(String, Vec<Digest>)>, PullError> {
        Ok(self.inner.records.table(TABLE).scan().await?)
    }

    /// The digests of all that the registry and its cache keep on this node.
    ///
    /// # Errors
    /// When the records cannot be read.
    pub async fn hosted_digests(&self) -> Result<BTreeSet<Digest>, PullError> {
        kept(&self.inner).await
    }

    /// Records a copy, durably.
    ///
    /// # Errors
    /// When the records cannot be written.
    pub async fn keep_copy(&self, name: &str, digests: &[Digest]) -> Result<(), PullError> {
        Ok(self.inner.records.table(TABLE).put(name, &digests, Durability::Synced).await?)
    }

    /// Removes copies, and returns the digests that each kept.
    ///
    /// # Errors
    /// When the records cannot be written.
    pub async fn remove_copies(&self, names: &[String]) -> Result<Vec<Vec<Digest>>, PullError> {
        let table = self.inner.records.table(TABLE);
        let mut batch = Batch::default();
        let mut kept = Vec::new();
        for name in names {
            kept.push(table.get(name).await?.unwrap_or_default());
            batch.delete(&table, name);
        }
        self.inner.records.commit(batch, Durability::Synced).await?;
        Ok(kept)
    }

    /// Has garbage collected in the background.
    pub fn collect_soon(&self) {
        self.inner.container_gone.notify_one();
    }
}

/// What the registry and its cache keep from a collection.
pub(crate) async fn kept(inner: &Inner) -> Result<BTreeSet<Digest>, PullError> {
    let mut kept = crate::cache::kept(inner).await?;
    kept.extend(
        inner.records.table(TABLE).scan::<Vec<Digest>>().await?.into_iter().flat_map(|(_, digests)| digests),
    );
    Ok(kept)
}

/// A blob whose digest comes last. Dropping it leaves nothing. All its methods block.
#[derive(Debug)]
pub struct BlobWriter {
    content: Arc<dyn ContentStore>,
    ingest: Box<dyn Ingest>,
    file: Arc<File>,
    size: u64,
    written_back: u64,
}

impl BlobWriter {
    /// Begins a blob.
    ///
    /// # Errors
    /// When the store cannot be written, or its disk is nearly full.
    pub fn new(content: Arc<dyn ContentStore>) -> Result<Self, ContentError> {
        let ingest = content.begin(Expected::default())?;
        let no_file =
            || ContentError::Store { path: "ingest".into(), reason: "too many open files".to_owned() };
        let file = Arc::new(ingest.file().ok_or_else(no_file)?);
        let mut writer = Self { content, ingest, file, size: 0, written_back: 0 };
        writer.write(&[]).map(|()| writer)
    }

    /// The bytes written so far.
    pub fn size(&self) -> u64 {
        self.size
    }

    pub(crate) fn file(&self) -> Arc<File> {
        Arc::clone(&self.file)
    }

    /// Appends pieces.
    ///
    /// # Errors
    /// As [`BlobWriter::new`].
    pub fn write(&mut self, pieces: &[bytes::Bytes]) -> Result<(), ContentError> {
        if let Ok(disk) = fstatvfs(&self.file)
            && disk.f_bavail < (disk.f_blocks / 20).min(MIN_FREE_BYTES / disk.f_frsize.max(1))
        {
            return Err(ContentError::DiskFull);
        }
        for piece in pieces {
            self.ingest.write(piece)?;
            self.size += piece.len() as u64;
        }
        if self.size - self.written_back >= WRITEBACK_BYTES {
            // Only a hint. Pages that are still dirty stay in the cache.
            let _ = fadvise(
                &self.file,
                self.written_back,
                NonZeroU64::new(self.size - self.written_back),
                Advice::DontNeed,
            );
            self.written_back = self.size;
        }
        Ok(())
    }

    /// Makes the blob durable and visible.
    ///
    /// # Errors
    /// [`ContentError::Mismatch`] when it has another digest.
    pub fn finish(mut self, digest: &Digest) -> Result<(), ContentError> {
        if digest.algorithm() == Algorithm::Sha256 {
            self.ingest.expect(digest.clone());
            return self.ingest.finish().map(drop);
        }
        let failed =
            |fault: std::io::Error| ContentError::Blob { digest: digest.clone(), reason: fault.to_string() };
        let mut rehashed =
            self.content.begin(Expected { digest: Some(digest.clone()), size: Some(self.size) })?;
        let mut piece = vec![0; 1 << 20];
        self.file.rewind().map_err(failed)?;
        while let count @ 1.. = self.file.read(&mut piece).map_err(failed)? {
            rehashed.write(&piece[..count])?;
        }
        rehashed.finish().map(drop)
    }
}
