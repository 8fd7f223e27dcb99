//! Compresses responses of text with zstd or gzip.

use std::io::{self, Write};
use std::task::{Context, Poll};

use bytes::Bytes;
use flate2::write::GzEncoder;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use hyper::body::Frame;

use super::download::Content;
use super::headers::{has_token, items, media_type};
use crate::counter::{Counted, Counter};
use crate::inbound::NextFrame;

/// A shorter body fits in one packet anyway.
const MIN_LENGTH: u64 = 1024;
/// Each takes less than 1 MiB. Further responses go out as they are.
const MAX_AT_ONCE: usize = 512;
/// Levels that cost little time, since the worker has other requests to serve.
const GZIP_LEVEL: u32 = 4;
const ZSTD_LEVEL: i32 = 1;
const ZSTD_WINDOW_LOG: u32 = 17;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    Zstd,
    Gzip,
}

impl Encoding {
    /// The one that a request prefers, by its `Accept-Encoding`.
    pub(super) fn accepted(headers: &HeaderMap) -> Option<Self> {
        let weight = |name: &[u8]| {
            items(headers, &header::ACCEPT_ENCODING, b',').find_map(|item| {
                let mut parts = item.split(|&byte| byte == b';').map(<[u8]>::trim_ascii);
                parts.next().filter(|coding| coding.eq_ignore_ascii_case(name))?;
                let Some([b'q' | b'Q', b'=', weight @ ..]) = parts.next() else { return Some(1.0) };
                Some(str::from_utf8(weight).ok().and_then(|weight| weight.parse().ok()).unwrap_or(0.0))
            })
        };
        let zstd: f32 = weight(b"zstd").unwrap_or(0.0);
        let gzip = weight(b"gzip").or_else(|| weight(b"*")).unwrap_or(0.0);
        if zstd > 0.0 && zstd >= gzip { Some(Self::Zstd) } else { (gzip > 0.0).then_some(Self::Gzip) }
    }
}

/// Not an event stream, which may stay open for days.
fn is_text(media_type: &str) -> bool {
    const ENDINGS: [&str; 10] =
        ["/json", "+json", "ndjson", "/xml", "+xml", "javascript", "yaml", "/wasm", "/ttf", "/otf"];
    let media_type = media_type.to_ascii_lowercase();
    (media_type.starts_with("text/") && media_type != "text/event-stream")
        || ENDINGS.iter().any(|ending| media_type.ends_with(ending))
}

/// Compresses the response if it is worth it and allowed.
pub(super) fn apply(response: &mut Response<Content>, encoding: Option<Encoding>, at_once: &Counter) {
    let is_partial = response.status() == StatusCode::PARTIAL_CONTENT;
    let body = response.body();
    let is_short = body.is_end_stream() || body.size_hint().exact().is_some_and(|length| length < MIN_LENGTH);
    let headers = response.headers_mut();
    if !is_text(media_type(headers))
        || headers.contains_key(header::CONTENT_ENCODING)
        || has_token(headers, &header::CACHE_CONTROL, "no-transform")
    {
        return;
    }
    if !has_token(headers, &header::VARY, "accept-encoding") {
        headers.append(header::VARY, HeaderValue::from_static("Accept-Encoding"));
    }
    let Some(encoding) = encoding.filter(|_| !is_short && !is_partial) else { return };
    let Some(counted) = at_once.add(MAX_AT_ONCE) else { return };
    let Ok(encoder) = Encoder::new(encoding) else { return };
    let name = if encoding == Encoding::Zstd { "zstd" } else { "gzip" };
    headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static(name));
    headers.remove(header::CONTENT_LENGTH);
    headers.remove(header::ACCEPT_RANGES);
    // A strong tag promises the same bytes.
    if let Some(tag) = headers.get_mut(header::ETAG).filter(|tag| !tag.as_bytes().starts_with(b"W/"))
        && let Ok(weak) = HeaderValue::from_bytes(&[b"W/", tag.as_bytes()].concat())
    {
        *tag = weak;
    }
    let plain = std::mem::replace(response.body_mut(), Content::Text(Bytes::new()));
    let compressed =
        Compressed { plain, encoder: Some(encoder), is_flushed: true, trailers: None, _counted: counted };
    *response.body_mut() = Content::Compressed(Box::new(compressed));
}

enum Encoder {
    Zstd(zstd::Encoder<'static, Vec<u8>>),
    Gzip(Box<GzEncoder<Vec<u8>>>),
}

impl Encoder {
    fn new(encoding: Encoding) -> io::Result<Self> {
        if encoding == Encoding::Gzip {
            return Ok(Self::Gzip(Box::new(GzEncoder::new(
                Vec::new(),
                flate2::Compression::new(GZIP_LEVEL),
            ))));
        }
        let mut encoder = zstd::Encoder::new(Vec::new(), ZSTD_LEVEL)?;
        encoder.window_log(ZSTD_WINDOW_LOG)?;
        Ok(Self::Zstd(encoder))
    }

    /// Returns the output that `action` has caused.
    fn run(&mut self, action: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> io::Result<Vec<u8>> {
        match self {
            Self::Zstd(encoder) => action(encoder).map(|()| std::mem::take(encoder.get_mut())),
            Self::Gzip(encoder) => action(encoder).map(|()| std::mem::take(encoder.get_mut())),
        }
    }

    fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Self::Zstd(encoder) => encoder.finish(),
            Self::Gzip(encoder) => encoder.finish(),
        }
    }
}

/// A body that is compressed as it passes.
pub(super) struct Compressed {
    plain: Content,
    /// `None` after the end of the data.
    encoder: Option<Encoder>,
    is_flushed: bool,
    trailers: Option<Frame<Bytes>>,
    _counted: Counted,
}

impl Compressed {
    /// Whenever the task pauses, the client gets all that it has sent, so a page that is streamed stays so.
    pub(super) fn poll_frame(&mut self, cx: &mut Context<'_>) -> NextFrame {
        while let Some(encoder) = &mut self.encoder {
            let polled = self.plain.poll_frame(cx)?;
            let was_flushed = std::mem::replace(&mut self.is_flushed, polled.is_pending());
            let output = match polled.map(|frame| frame.map(Frame::into_data)) {
                Poll::Pending if was_flushed => return Poll::Pending,
                Poll::Pending => encoder.run(|encoder| encoder.flush())?,
                Poll::Ready(Some(Ok(data))) => encoder.run(|encoder| encoder.write_all(&data))?,
                Poll::Ready(end) => {
                    self.trailers = end.and_then(Result::err);
                    self.encoder.take().map_or(Ok(Vec::new()), Encoder::finish)?
                }
            };
            if !output.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(output.into()))));
            }
        }
        Poll::Ready(self.trailers.take().map(Ok))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_with_the_highest_weight_is_chosen() {
        for (accepted, chosen) in [
            ("gzip, deflate, br, zstd", Some(Encoding::Zstd)),
            ("zstd;q=0.5, GZIP", Some(Encoding::Gzip)),
            ("*", Some(Encoding::Gzip)),
            ("gzip; q=0, *", None),
            ("gzip;q=NaN, zstd;q=, br", None),
            ("", None),
        ] {
            let headers =
                HeaderMap::from_iter([(header::ACCEPT_ENCODING, HeaderValue::from_static(accepted))]);
            assert_eq!(Encoding::accepted(&headers), chosen, "{accepted}");
        }
    }
}
