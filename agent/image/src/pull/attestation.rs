//! What an index says about the variant that is pulled: attestations, such as where it was built and what is in it. They
//! are small, are fetched beside the layers and kept with the image, so that it can be saved and pushed whole.

use std::sync::Arc;

use crate::content::Digest;
use crate::graph::{self, ABOUT, Link, Node};
use crate::lease::Lease;
use crate::{Inner, PullError};

use super::{Asked, keep, named_document, small};

/// Attestations of one variant that are fetched.
const MAX_ATTESTATIONS: usize = 8;
/// Blobs of one attestation.
const MAX_BLOBS: usize = 32;
/// Longest blob of an attestation, in bytes; lists of everything in an image have some megabytes.
const MAX_BLOB: u64 = 64 << 20;

/// Brings the attestations about a manifest. The image is as good without them, so one that cannot be had is told
/// and left out.
pub(super) async fn bring(
    inner: &Arc<Inner>,
    asked: Asked<'_>,
    index: &Digest,
    about: &Digest,
    lease: &Lease,
) {
    let found = match read(inner, index).await {
        Ok(node) => node,
        Err(error) => return tracing::warn!(%index, %error, "cannot read the index; skipping attestations"),
    };
    let about = about.to_string();
    let attestations = found.children().iter().filter(|link| link.annotation(ABOUT) == Some(&about));
    for link in attestations.take(MAX_ATTESTATIONS) {
        if let Err(error) = bring_one(inner, asked, link, lease).await {
            tracing::warn!(image = %asked.name, attestation = %link.digest, %error, "skipping an attestation");
        }
    }
}

async fn bring_one(
    inner: &Arc<Inner>,
    asked: Asked<'_>,
    link: &Link,
    lease: &Lease,
) -> Result<(), PullError> {
    let refuse =
        |reason: &str| PullError::Unusable { image: link.digest.to_string(), reason: reason.to_owned() };
    let fetched = named_document(inner, asked, &link.digest, lease).await?;
    keep(inner, fetched, link.digest.clone()).await?;
    let node = read(inner, &link.digest).await?;
    let blobs: Vec<&Link> = node.leaves().collect();
    if blobs.len() > MAX_BLOBS || blobs.iter().any(|blob| blob.size > MAX_BLOB) {
        return Err(refuse("it exceeds the size limit for attestations"));
    }
    for blob in blobs {
        lease.hold(&blob.digest);
        small::ensure(inner, asked, "attestation", &blob.digest, blob.size).await?;
    }
    Ok(())
}

async fn read(inner: &Arc<Inner>, digest: &Digest) -> Result<Node, PullError> {
    let content = Arc::clone(&inner.content);
    let digest = digest.clone();
    let node = tokio::task::spawn_blocking(move || graph::read(content.as_ref(), &digest)).await??;
    Ok(node.unwrap_or_default())
}
