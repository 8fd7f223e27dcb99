//! A body that arrives from a client or a task, and how a body is sent in HTTP/2.
//!
//! HTTP/1.1 is hyper's. HTTP/2 is spoken with the h2 crate itself, since hyper passes on no 1xx responses there.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::{Reason, RecvStream, SendStream};
use http::{HeaderMap, HeaderName, header};
use hyper::body::{Body, Frame, Incoming, SizeHint};

/// The next part of a body, or `None` at its end.
pub(crate) type NextFrame = Poll<Option<io::Result<Frame<Bytes>>>>;

pub(crate) enum Inbound {
    Http1(Incoming),
    Http2 { stream: RecvStream, remaining: Option<u64> },
}

impl Inbound {
    /// h2 has checked `Content-Length`, and fails a body of another length.
    pub(crate) fn http2(stream: RecvStream, headers: &HeaderMap) -> Self {
        let length = headers.get(header::CONTENT_LENGTH);
        Self::Http2 { stream, remaining: length.and_then(|length| length.to_str().ok()?.parse().ok()) }
    }
}

impl Body for Inbound {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> NextFrame {
        match self.get_mut() {
            Self::Http1(body) => Pin::new(body).poll_frame(cx).map_err(io::Error::other),
            Self::Http2 { stream, remaining } => {
                let frame = match ready!(stream.poll_data(cx)) {
                    Some(Ok(data)) => {
                        // This fails only for more than was received.
                        let _ = stream.flow_control().release_capacity(data.len());
                        *remaining = remaining.map(|length| length.saturating_sub(data.len() as u64));
                        Ok(Some(Frame::data(data)))
                    }
                    Some(Err(error)) => Err(error),
                    None => ready!(stream.poll_trailers(cx)).map(|trailers| trailers.map(Frame::trailers)),
                };
                Poll::Ready(frame.map_err(io::Error::other).transpose())
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Http1(body) => body.is_end_stream(),
            Self::Http2 { stream, .. } => stream.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Http1(body) => body.size_hint(),
            Self::Http2 { remaining, .. } => remaining.map(SizeHint::with_exact).unwrap_or_default(),
        }
    }
}

/// Sends `body` as fast as the peer takes it. If either fails, the stream is reset.
pub(crate) async fn send_http2(
    mut body: impl Body<Data = Bytes, Error = io::Error> + Unpin,
    mut stream: SendStream<Bytes>,
) {
    if copy(&mut body, &mut stream).await.is_none() {
        stream.send_reset(Reason::INTERNAL_ERROR);
    }
}

async fn copy<B: Body<Data = Bytes, Error = io::Error> + Unpin>(
    body: &mut B,
    stream: &mut SendStream<Bytes>,
) -> Option<()> {
    loop {
        let next = poll_fn(|cx| match stream.poll_reset(cx) {
            Poll::Ready(_) => Poll::Ready(None),
            Poll::Pending => Pin::new(&mut *body).poll_frame(cx).map(Some),
        });
        let Some(frame) = next.await? else { return stream.send_data(Bytes::new(), true).ok() };
        let data = match frame.ok()?.into_data() {
            Ok(data) => data,
            Err(frame) => return stream.send_trailers(frame.into_trailers().ok()?).ok(),
        };
        // h2 buffers whatever it is given, so each frame waits until the window has room.
        if !data.is_empty() {
            stream.reserve_capacity(1);
            while stream.capacity() == 0 {
                poll_fn(|cx| stream.poll_capacity(cx)).await?.ok()?;
            }
        }
        let is_last = body.is_end_stream();
        stream.send_data(data, is_last).ok()?;
        if is_last {
            return Some(());
        }
    }
}

pub(crate) fn is_hop_by_hop(name: &HeaderName) -> bool {
    matches!(
        name.as_str(),
        "connection"
            | "keep-alive"
            | "proxy-connection"
            | "proxy-authenticate"
            | "proxy-authorization"
            | "te"
            | "transfer-encoding"
            | "upgrade"
            | "http2-settings"
    )
}
