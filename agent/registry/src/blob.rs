//! Reading a blob. It is served only through a repository that has it, whatever else the content store holds.

use agent_image::content::Digest;
use axum::body::Body;
use axum::response::Response;
use http::Method;
use proto::v1::{LookupRequest, LookupResponse, PeerNode};

use crate::cache;
use crate::call::Call;
use crate::error::{Code, Result};
use crate::range::respond;

pub(crate) async fn get(call: &Call, digest: &Digest) -> Result<Response> {
    let found = call.look_up(LookupRequest { blobs: vec![digest.to_string()], ..Default::default() }).await?;
    if !found.upstream.is_empty() {
        return cache::blob(call, &found, digest).await;
    }
    let sources = sources(&found, digest);
    // Such a client leaves out the upload, so the blob has to stay where the push will look for it.
    let is_before_push = call.head.method == Method::HEAD && found.may_push;
    let may_answer = !is_before_push || sources.iter().any(|node| call.is_here(node));
    if may_answer && is_in_repository(call, &found, digest) {
        if is_before_push {
            call.registry.leases.add(&call.repository, digest)?;
        }
        if let Some((blob, size)) = call.registry.images.open_blob(digest).await? {
            return respond(call, digest, size, Some(blob));
        }
    }
    for node in sources.into_iter().filter(|node| !call.is_forwarded && !call.is_here(node)) {
        match call.forward(node, Body::empty()).await {
            Err(error) if error.is_not_found() || error.is_of_node() => {}
            outcome => return outcome,
        }
    }
    // Pushing an image again repairs it.
    if found.blobs.is_empty() || is_before_push || call.is_forwarded {
        return Err(Code::BLOB_UNKNOWN.error(format!("repository {} has no blob {digest}", call.repository)));
    }
    Err(Code::UNAVAILABLE.error(format!("no node that has blob {digest} answers; see `ctl registry ls`")))
}

pub(crate) fn is_in_repository(call: &Call, found: &LookupResponse, digest: &Digest) -> bool {
    found.blobs.iter().any(|blob| blob.digest.ends_with(digest.hex()))
        || call.registry.leases.has(&call.repository, digest)
}

/// The nodes that hold a blob, and those that it may just have been uploaded to.
pub(crate) fn sources<'a>(found: &'a LookupResponse, digest: &Digest) -> Vec<&'a PeerNode> {
    let listed = found.blobs.iter().find(|blob| blob.digest.ends_with(digest.hex()));
    let holders = listed.map_or(&[][..], |blob| &blob.holders);
    holders.iter().chain(found.targets.iter().filter(|target| !holders.contains(target))).collect()
}

#[cfg(test)]
mod tests {
    use crate::range::range;

    #[test]
    fn a_range_ends_with_the_blob() {
        for (text, wanted) in
            [("2-4", 2..5), ("2-", 2..10), ("-3", 7..10), ("-30", 0..10), ("0-18446744073709551615", 0..10)]
        {
            assert_eq!(range(&format!("bytes={text}"), 10), Some(wanted));
        }
        assert!(range("bytes=10-", 10).unwrap().is_empty() && range("bytes=0-1,3-4", 10).is_none());
    }
}
