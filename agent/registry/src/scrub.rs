//! Reads the registry's files on this node in the background, and deletes those that the disk has corrupted. A copy is then
//! reported as lost, and replaced like any other; the cache fetches its file again.

use std::time::Duration;

use agent_base::problems;
use agent_image::Images;
use agent_image::content::{Digest, Hasher};
use tracing::warn;

use crate::Registry;
use crate::error::{Code, Result};

/// Between two passes. The first begins when the agent starts.
const INTERVAL: Duration = Duration::from_secs(7 * 24 * 3600);
/// With the pause after each piece, 32 MiB/s at most: the disk is for containers.
const PIECE: usize = 256 << 10;
const PAUSE: Duration = Duration::from_millis(8);

/// Runs for as long as it is polled.
pub(crate) async fn run(registry: &Registry) {
    loop {
        if let Err(error) = scrub(registry).await {
            warn!(error.message, "cannot verify the registry's files on this node");
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn scrub(registry: &Registry) -> Result<()> {
    for digest in registry.images.hosted_digests().await? {
        // A file that cannot be read stays: its disk may come back.
        if let Err(error) = delete_if_corrupt(registry, digest.clone()).await {
            problems::incident(
                "registry files",
                format!("cannot verify {digest} of the registry; check this node's disk: {}", error.message),
            );
        }
    }
    Ok(())
}

async fn delete_if_corrupt(registry: &Registry, digest: Digest) -> Result<()> {
    if !is_corrupt(&registry.images, &digest).await? {
        return Ok(());
    }
    warn!(%digest, "deleting a corrupt file of the registry; check this node's disk");
    let content = registry.images.content();
    tokio::task::spawn_blocking(move || content.delete(&digest)).await??;
    registry.copies.check(&registry.images).await
}

/// A missing file is not: its image may just have been removed.
async fn is_corrupt(images: &Images, digest: &Digest) -> Result<bool> {
    let Some((mut blob, _)) = images.open_blob(digest).await? else { return Ok(false) };
    let mut hasher = Hasher::new(digest.algorithm());
    while let Some(piece) =
        blob.read(PIECE).await.map_err(|fault| Code::UNAVAILABLE.error(fault.to_string()))?
    {
        hasher.update(&piece);
        tokio::time::sleep(PAUSE).await;
    }
    Ok(hasher.finish() != *digest)
}
