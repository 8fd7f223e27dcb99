//! The images that only the cluster has, as one tar archive: `index.json`, and then each blob under its digest.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufWriter, Read, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use serde::{Deserialize, Serialize};

use crate::content::{ContentStore, Digest, Expected};
use crate::{Images, PullError, Reference};

const INDEX: &str = "index.json";
const MAX_INDEX_BYTES: u64 = 256 << 20;
const BUFFER: usize = 256 << 10;

/// The blobs of each image.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Index {
    /// By reference.
    distributed: BTreeMap<String, Vec<Digest>>,
    /// By the name of the registry's copy.
    pushed: BTreeMap<String, Vec<Digest>>,
}

impl Index {
    fn blobs(&self) -> BTreeSet<&Digest> {
        self.distributed.values().chain(self.pushed.values()).flatten().collect()
    }
}

fn broken(error: impl std::fmt::Display) -> PullError {
    PullError::Malformed(format!("the archive of images: {error}"))
}

fn write(index: &Index, content: &dyn ContentStore, output: impl Write) -> Result<(), PullError> {
    let mut archive = tar::Builder::new(BufWriter::with_capacity(BUFFER, output));
    let mut append = |name: &str, size: u64, data: &mut dyn Read| {
        let mut header = tar::Header::new_gnu();
        header.set_size(size);
        header.set_mode(0o644);
        archive.append_data(&mut header, name, data).map_err(broken)
    };
    let json = serde_json::to_vec(index).map_err(broken)?;
    append(INDEX, json.len() as u64, &mut json.as_slice())?;
    for digest in index.blobs() {
        append(
            &digest.to_string(),
            content.size(digest)?.unwrap_or_default(),
            &mut content.open_blob(digest)?,
        )?;
    }
    archive.into_inner().and_then(|mut output| output.flush()).map_err(broken)
}

/// Stores the blobs; `hold` keeps them from the garbage collector.
fn read(input: impl Read, content: &dyn ContentStore, hold: impl FnOnce(&Index)) -> Result<Index, PullError> {
    let mut archive = tar::Archive::new(input);
    let mut entries = archive.entries().map_err(broken)?;
    let first = entries.next().ok_or_else(|| broken("it is empty"))?.map_err(broken)?;
    let index: Index =
        serde_json::from_reader(io::BufReader::new(first.take(MAX_INDEX_BYTES))).map_err(broken)?;
    hold(&index);
    let mut buffer = vec![0; BUFFER];
    for digest in index.blobs() {
        let mut entry =
            entries.next().ok_or_else(|| broken(format!("it lacks {digest}")))?.map_err(broken)?;
        let mut ingest =
            content.begin(Expected { digest: Some(digest.clone()), size: Some(entry.size()) })?;
        while let count @ 1.. = entry.read(&mut buffer).map_err(broken)? {
            ingest.write(&buffer[..count])?;
        }
        ingest.finish()?;
    }
    io::copy(&mut archive.into_inner(), &mut io::sink()).map_err(broken)?;
    Ok(index)
}

impl Images {
    /// Writes the archive of some distributed images, and of some copies of the cluster's registry.
    pub async fn back_up(
        &self,
        distributed: Vec<String>,
        pushed: Vec<String>,
        output: impl Write + Send + 'static,
    ) -> Result<(), PullError> {
        let mut index = Index::default();
        for image in distributed {
            let blobs = self.shipment(&image).await?.blobs;
            index.distributed.insert(image, blobs.into_iter().map(|blob| blob.digest).collect());
        }
        let mut copies: BTreeMap<String, Vec<Digest>> = self.copies().await?.into_iter().collect();
        for name in pushed {
            let digests = copies.remove(&name).ok_or_else(|| broken(format!("this node lacks {name}")))?;
            index.pushed.insert(name, digests);
        }
        let lease = self.inner.leases.begin();
        lease.hold_all(index.blobs());
        let content = self.content();
        tokio::task::spawn_blocking(move || write(&index, &*content, output)).await?
    }

    /// Stores all that such an archive has.
    pub async fn restore(&self, input: impl Read + Send + 'static) -> Result<(), PullError> {
        let lease = Arc::new(self.inner.leases.begin());
        let holder = Arc::clone(&lease);
        let content = self.content();
        let index = tokio::task::spawn_blocking(move || {
            read(input, &*content, |index| holder.hold_all(index.blobs()))
        })
        .await??;
        for (name, digests) in &index.pushed {
            self.keep_copy(name, digests).await?;
        }
        self.inner.has_restored_copies.store(true, Ordering::Relaxed);
        for image in index.distributed.keys() {
            let name: Reference = image.parse().map_err(broken)?;
            self.receive(&name, Vec::new()).await?.finish().await?;
        }
        Ok(())
    }

    /// Whether [`Images::restore`] has added to [`Images::copies`] since the last call.
    pub fn take_restored_copies(&self) -> bool {
        self.inner.has_restored_copies.swap(false, Ordering::Relaxed)
    }
}
