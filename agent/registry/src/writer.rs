//! Writes a request's body to a blob. One batch goes to the disk while the next arrives, and no thread waits for a slow client.

use std::sync::Arc;
use std::time::Duration;

use agent_image::content::Digest;
use agent_image::{BlobWriter, Images};
use axum::body::{Body, BodyDataStream};
use bytes::Bytes;
use futures::StreamExt as _;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use crate::error::{Code, Error, Result};

pub(crate) const MAX_BLOB_BYTES: u64 = 64 << 30;
const BATCH_BYTES: usize = 1 << 20;
/// Each piece may keep a whole read buffer alive.
const MAX_BATCH_PIECES: usize = 128;
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

/// A blob that is arriving; `None` once it is finished or has failed.
#[derive(Debug, Clone)]
pub(crate) struct Writer(Arc<Mutex<Option<BlobWriter>>>);

pub(crate) fn too_large() -> Error {
    Code::TOO_LARGE.error(format!("a blob may have at most {} GiB", MAX_BLOB_BYTES >> 30))
}

pub(crate) fn unknown() -> Error {
    Code::BLOB_UPLOAD_UNKNOWN.error("the upload has ended or expired, or its node is gone; start it again")
}

impl Writer {
    pub(crate) async fn new(images: &Images) -> Result<Self> {
        let content = images.content();
        Ok(Self(Arc::new(Mutex::new(Some(spawn_blocking(move || BlobWriter::new(content)).await??)))))
    }

    pub(crate) async fn size(&self) -> Result<u64> {
        let writer = self.clone();
        spawn_blocking(move || writer.0.lock().as_ref().map(BlobWriter::size)).await?.ok_or_else(unknown)
    }

    /// Returns the size so far. Of a body that breaks off, a beginning stays.
    pub(crate) async fn append(&self, body: Body) -> Result<u64> {
        let mut pieces = body.into_data_stream();
        let mut batch = read_batch(&mut pieces).await?;
        while !batch.is_empty() {
            let writer = self.clone();
            let writing = spawn_blocking(move || writer.write(&batch));
            let next = read_batch(&mut pieces).await;
            writing.await??;
            batch = next?;
        }
        self.size().await
    }

    /// The caller must hold the digest.
    pub(crate) async fn finish(&self, digest: &Digest) -> Result<()> {
        let writer = self.clone();
        let digest = digest.clone();
        spawn_blocking(move || Ok(writer.0.lock().take().ok_or_else(unknown)?.finish(&digest)?)).await?
    }

    fn write(&self, batch: &[Bytes]) -> Result<()> {
        let mut slot = self.0.lock();
        let mut blob = slot.take().ok_or_else(unknown)?;
        blob.write(batch)?;
        if blob.size() > MAX_BLOB_BYTES {
            return Err(too_large());
        }
        *slot = Some(blob);
        Ok(())
    }
}

/// Empty at the end.
async fn read_batch(pieces: &mut BodyDataStream) -> Result<Vec<Bytes>> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    while bytes < BATCH_BYTES && batch.len() < MAX_BATCH_PIECES {
        match tokio::time::timeout(STALL_TIMEOUT, pieces.next()).await {
            Ok(Some(Ok(piece))) => {
                bytes += piece.len();
                batch.push(piece);
            }
            Ok(None) => break,
            Ok(Some(Err(_))) | Err(_) => {
                return Err(Code::BLOB_UPLOAD_INVALID.error("the transfer was interrupted"));
            }
        }
    }
    Ok(batch)
}
