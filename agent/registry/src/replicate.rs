//! Makes this node's copy of a manifest: fetches the blobs that it lacks from other nodes, and writes the record last.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use agent_image::content::{Digest, Expected};
use axum::body::Body;
use futures::{StreamExt as _, TryStreamExt as _};
use http::Method;
use parking_lot::Mutex;
use proto::v1::{LookupResponse, PeerNode};
use tokio::task::spawn_blocking;

use crate::blob;
use crate::call::Call;
use crate::document::Document;
use crate::error::{Code, Result};
use crate::writer::Writer;

const MAX_CONCURRENT_BLOBS: usize = 4;

/// A lock for each blob that is being fetched, so that pushes which share it fetch it once.
#[derive(Debug, Default)]
pub(crate) struct Transfers(Mutex<BTreeMap<Digest, Weak<tokio::sync::Mutex<()>>>>);

impl Transfers {
    fn lock_of(&self, digest: &Digest) -> Arc<tokio::sync::Mutex<()>> {
        let mut all = self.0.lock();
        all.retain(|_, lock| lock.strong_count() > 0);
        let lock = all.get(digest).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(digest.clone(), Arc::downgrade(&lock));
        lock
    }
}

/// Returns when the copy is on disk. It goes on if the client gives up, which will probably try again.
pub(crate) async fn store(call: &Call, found: &LookupResponse, document: &Document) -> Result<()> {
    tokio::spawn(store_owned(call.clone(), found.clone(), document.clone())).await?
}

async fn store_owned(call: Call, found: LookupResponse, document: Document) -> Result<()> {
    let Document { digest, bytes, blobs, .. } = document;
    let registry = &call.registry;
    let digests: Vec<Digest> = blobs.keys().chain([&digest]).cloned().collect();
    let hold = registry.images.hold();
    digests.iter().for_each(|digest| hold.digest(digest));
    let check =
        async |(blob, stated): (Digest, u64)| match fetch(&call, &found, &blob).await? {
            size if size == stated => Ok(()),
            size => Err(Code::SIZE_INVALID
                .error(format!("blob {blob} has {size} bytes, but the manifest says {stated}"))),
        };
    futures::stream::iter(blobs)
        .map(check)
        .buffer_unordered(MAX_CONCURRENT_BLOBS)
        .try_collect::<()>()
        .await?;
    let name = format!("{}@{digest}", call.repository);
    let content = registry.images.content();
    spawn_blocking(move || content.write_all(&bytes, Expected { digest: Some(digest), size: None }))
        .await??;
    registry.copies.add(&registry.images, name, &digests).await
}

/// Brings a blob of the call's repository to this node, and leases it. Returns its size.
pub(crate) async fn fetch(call: &Call, found: &LookupResponse, digest: &Digest) -> Result<u64> {
    let registry = &call.registry;
    let _hold = registry.leases.hold(digest);
    let _alone = registry.transfers.lock_of(digest).lock_owned().await;
    let here = registry.images.open_blob(digest).await?.map(|(_, size)| size);
    let mut outcome = here.filter(|_| blob::is_in_repository(call, found, digest)).ok_or_else(|| {
        Code::MANIFEST_BLOB_UNKNOWN
            .error(format!("repository {} has no blob {digest}; push it first", call.repository))
    });
    for node in blob::sources(found, digest) {
        if outcome.is_err() && !call.is_here(node) {
            match fetch_from(call, node, digest, here).await {
                Err(error) if error.is_not_found() => {}
                Err(error) if error.code == Code::DISK_FULL => return Err(error),
                Err(error) => {
                    outcome =
                        Err(Code::UNAVAILABLE.error(format!("cannot copy blob {digest}: {}", error.message)));
                }
                fetched => outcome = fetched,
            }
        }
    }
    outcome.and_then(|size| registry.leases.add(&call.repository, digest).map(|()| size))
}

/// If the blob is `here` for another reason, the node only has to confirm that the repository has it.
async fn fetch_from(call: &Call, node: &PeerNode, digest: &Digest, here: Option<u64>) -> Result<u64> {
    let method = if here.is_some() { Method::HEAD } else { Method::GET };
    let response = call.send(node, call.request(method, &call.path("blobs", digest)), Body::empty()).await?;
    if let Some(size) = here {
        return Ok(size);
    }
    let writer = Writer::new(&call.registry.images).await?;
    let size = writer.append(response.into_body()).await?;
    writer.finish(digest).await.map(|()| size)
}
