//! Images that were distributed to a cluster. Their reference is `cluster.invalid/NAME@ID`; the top-level domain is
//! reserved (RFC 2606), and no registry is ever asked for it. A record with such a name is all that marks an image as
//! shared with the other nodes.
//!
//! A client lists an image's blobs where it was built ([`Images::shipment`]) and has a few nodes store it (`receive.rs`).
//! Any other node pulls it from whoever has it (`pull/from_nodes.rs`), and may drop that copy when its disk fills. The
//! controller says which images are still needed (`pins.rs`), and which nodes replace lost copies (`replicate.rs`).

use std::collections::BTreeSet;
use std::io::Read as _;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;

use crate::content::{ContentError, Digest};
use crate::reference::DOMAIN;
use crate::store::{Origin, is_distributed};
use crate::{Images, PullError, Reference, graph};

pub use self::pins::Pins;
pub use self::receive::Receiving;

mod pins;
mod receive;
mod replicate;

/// Bytes of a blob that are read at once.
const PIECE: u64 = 256 << 10;
/// Pieces that wait for their reader.
const WAITING: usize = 4;

/// An index, a manifest, a configuration or a layer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Blob {
    /// Its digest.
    pub digest: Digest,
    /// Its size in bytes.
    pub size: u64,
}

/// An image of this host, as it would be distributed.
#[derive(Debug, Clone)]
pub struct Shipment {
    /// Its id.
    pub id: Digest,
    /// Its name in the cluster.
    pub reference: Reference,
    /// It was pulled from a registry under the name that was asked for.
    pub is_from_registry: bool,
    /// Those of its blobs that are here.
    pub blobs: Vec<Blob>,
}

impl Images {
    /// What distributing the image that `text` means would send.
    ///
    /// # Errors
    /// As [`Images::find`], and when it is no image that can be run.
    pub async fn shipment(&self, text: &str) -> Result<Shipment, PullError> {
        let found = self.find(text).await?;
        let record = found.record().filter(|record| !record.layers.is_empty()).ok_or_else(|| {
            PullError::Unusable { image: text.to_owned(), reason: "it is not a runnable image".to_owned() }
        })?;
        let reference = reference(record.name.as_ref(), &found.id)?;
        let is_from_registry = record.origin == Origin::Registry && !is_distributed(record);
        let inner = Arc::clone(&self.inner);
        let id = found.id.clone();
        let list = move || -> Result<Vec<Blob>, ContentError> {
            let mut digests = BTreeSet::new();
            let mut blobs = Vec::new();
            graph::reach(inner.content.as_ref(), &id, &mut digests)?;
            for digest in digests {
                blobs.extend(inner.content.size(&digest)?.map(|size| Blob { digest, size }));
            }
            Ok(blobs)
        };
        let blobs = tokio::task::spawn_blocking(list).await??;
        Ok(Shipment { id: found.id, reference, is_from_registry, blobs })
    }

    /// Opens the compressed layer of an image that only carries files.
    pub async fn open_only_layer(&self, image: &str) -> Result<(Digest, std::fs::File), PullError> {
        let unusable = || PullError::Unusable {
            image: image.to_owned(),
            reason: "its one layer is not on this node".to_owned(),
        };
        let manifest = self
            .get(&image.parse().map_err(|_| unusable())?)
            .await?
            .ok_or_else(unusable)?
            .manifest_digest
            .clone();
        let content = Arc::clone(&self.inner.content);
        let bytes =
            tokio::task::spawn_blocking(move || content.read_all(&manifest, crate::manifest::MAX_MANIFEST))
                .await??;
        let node: graph::Node = serde_json::from_slice(&bytes).unwrap_or_default();
        let Some([layer]) = node.layers.as_deref() else { return Err(unusable()) };
        let (file, _) = crate::peer::open_file(&self.inner, &layer.digest).await?.ok_or_else(unusable)?;
        Ok((layer.digest.clone(), file))
    }

    /// Reads one blob of an image, piece by piece.
    ///
    /// # Errors
    /// As [`Images::shipment`], and when the image has no such blob.
    pub async fn read_blob(
        &self,
        image: &str,
        digest: Digest,
    ) -> Result<mpsc::Receiver<Result<Bytes, PullError>>, PullError> {
        if !self.shipment(image).await?.blobs.iter().any(|blob| blob.digest == digest) {
            return Err(PullError::Malformed(format!("{digest} is not a blob of image {image}")));
        }
        let content = Arc::clone(&self.inner.content);
        let wanted = digest.clone();
        let mut file = tokio::task::spawn_blocking(move || content.open_blob(&wanted)).await??;
        let (sink, pieces) = mpsc::channel(WAITING);
        tokio::task::spawn_blocking(move || {
            loop {
                let mut piece = Vec::new();
                let next = match file.by_ref().take(PIECE).read_to_end(&mut piece) {
                    Ok(0) => return,
                    Ok(_) => Ok(Bytes::from(piece)),
                    Err(fault) => {
                        Err(ContentError::Blob { digest: digest.clone(), reason: fault.to_string() }.into())
                    }
                };
                let is_last = next.is_err();
                if sink.blocking_send(next).is_err() || is_last {
                    return;
                }
            }
        });
        Ok(pieces)
    }
}

/// The repository without its registry; an image without a name is called `image`.
fn reference(name: Option<&Reference>, id: &Digest) -> Result<Reference, PullError> {
    let path = name.map_or("image", |name| match name.domain() {
        "docker.io" => name.path().strip_prefix("library/").unwrap_or(name.path()),
        _ => name.path(),
    });
    format!("{DOMAIN}/{path}@{id}")
        .parse::<Reference>()
        .map_err(|fault| PullError::Malformed(fault.to_string()))
}
