//! Writes one blob of the cluster's registry or of its cache.

use std::fs::File;
use std::io::{Read as _, Seek as _};
use std::num::NonZeroU64;
use std::sync::Arc;

use disk::{Level, Room};
use rustix::fs::{Advice, fadvise};

use crate::content::{Algorithm, ContentError, ContentStore, Digest, Expected, Ingest};

/// After so many bytes the kernel is told to start writing, so that the final sync has little to wait for.
const WRITEBACK_BYTES: u64 = 16 << 20;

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
        // The rest is for containers and volumes, and an upload must not push the trash out.
        if Room::of_file(&self.file).is_ok_and(|room| room.is_below(Level::AboveTrash)) {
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
