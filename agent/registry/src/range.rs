//! Responds with a blob, or with the range of it that was asked for.

use std::ops::Range;

use agent_image::content::Digest;
use agent_image::{OpenLayer, PeerFault};
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use http::{StatusCode, header};

use crate::call::{Call, DIGEST};
use crate::error::{Code, Result};

/// Bytes that are read at once.
const PIECE: usize = 512 << 10;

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
pub(crate) fn range(text: &str, size: u64) -> Option<Range<u64>> {
    Some(match text.strip_prefix("bytes=")?.split_once('-')? {
        ("", length) => size.saturating_sub(length.parse().ok()?)..size,
        (first, "") => first.parse().ok()?..size,
        (first, last) => first.parse().ok()?..size.min(last.parse::<u64>().ok()?.saturating_add(1)),
    })
}
