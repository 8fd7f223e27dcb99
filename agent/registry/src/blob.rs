//! Reading a blob. It is served only through a repository that has it, whatever else the content store holds.

use std::ops::Range;

use agent_image::content::Digest;
use agent_image::{OpenLayer, PeerFault};
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use http::{Method, StatusCode, header};
use proto::v1::{LookupRequest, LookupResponse, PeerNode};

use crate::cache;
use crate::call::{Call, DIGEST};
use crate::error::{Code, Result};

/// Bytes that are read at once.
const PIECE: usize = 512 << 10;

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

/// The response to GET or HEAD. Only the latter needs no `blob`.
pub(crate) fn respond(call: &Call, digest: &Digest, size: u64, blob: Option<OpenLayer>) -> Result<Response> {
    let asked = call.header(header::RANGE).and_then(|text| range(text, size));
    if asked.as_ref().is_some_and(Range::is_empty) {
        return Err(Code::RANGE_INVALID.error(format!("the range is not within the blob's {size} bytes")));
    }
    let Range { start, end } = asked.clone().unwrap_or(0..size);
    let read = |(mut blob, left): (OpenLayer, u64)| async move {
        let most = usize::try_from(left).unwrap_or(PIECE).min(PIECE);
        let piece = if left == 0 { None } else { blob.read(most).await? };
        Ok::<_, PeerFault>(piece.map(|piece| (piece.clone(), (blob, left - piece.len() as u64))))
    };
    let body =
        blob.map(|blob| Body::from_stream(futures::stream::try_unfold((blob.at(start), end - start), read)));
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, (end - start).to_string()),
        (header::ACCEPT_RANGES, "bytes".to_owned()),
        (DIGEST, digest.to_string()),
    ];
    let status = if asked.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
    let part = asked.map(|_| [(header::CONTENT_RANGE, format!("bytes {start}-{}/{size}", end - 1))]);
    Ok((status, headers, part, body.unwrap_or_default()).into_response())
}

/// `None` for anything but one range of bytes, which gets the whole blob.
fn range(text: &str, size: u64) -> Option<Range<u64>> {
    Some(match text.strip_prefix("bytes=")?.split_once('-')? {
        ("", length) => size.saturating_sub(length.parse().ok()?)..size,
        (first, "") => first.parse().ok()?..size,
        (first, last) => first.parse().ok()?..size.min(last.parse::<u64>().ok()?.saturating_add(1)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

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
