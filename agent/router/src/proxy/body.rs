//! Bodies on their way through. They are streamed frame by frame, trailers included, and never collected.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};

use super::exchange::Exchange;
use crate::connection::{Connection, LINGER};
use crate::pool::Lease;

fn length(frame: &Frame<Bytes>) -> u64 {
    frame.data_ref().map_or(0, |data| data.len() as u64)
}

/// The body of a request.
pub(crate) struct Upload {
    /// `None` only while it is dropped.
    body: Option<Incoming>,
    /// How many more bytes it may have.
    pub(super) allowance: u64,
    /// `None` if the body is empty, or has ended.
    pub(super) progress: Option<Arc<Progress>>,
}

/// How an upload is going, which tells whose fault a failure is.
pub(super) struct Progress {
    connection: Arc<Connection>,
    pub(super) moved_at: AtomicU64,
    pub(super) awaits_client: AtomicBool,
    pub(super) is_too_large: AtomicBool,
    pub(super) is_broken: AtomicBool,
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.connection.activity.uploads.fetch_sub(1, Relaxed);
    }
}

impl Upload {
    pub(super) fn new(body: Incoming, connection: &Arc<Connection>) -> Self {
        let progress = (!body.is_end_stream()).then(|| Progress {
            connection: connection.clone(),
            moved_at: 0.into(),
            awaits_client: false.into(),
            is_too_large: false.into(),
            is_broken: false.into(),
        });
        connection.activity.uploads.fetch_add(progress.is_some().into(), Relaxed);
        Self { body: Some(body), allowance: u64::MAX, progress: progress.map(Arc::new) }
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let this = self.get_mut();
        let (Some(body), Some(progress)) = (&mut this.body, &this.progress) else { return Poll::Ready(None) };
        let polled = Pin::new(body).poll_frame(cx);
        progress.awaits_client.store(polled.is_pending(), Relaxed);
        Poll::Ready(match ready!(polled) {
            Some(Ok(frame)) if length(&frame) > this.allowance => {
                progress.is_too_large.store(true, Relaxed);
                Some(Err(io::Error::other("the request's body is over the limit")))
            }
            Some(Ok(frame)) => {
                this.allowance -= length(&frame);
                progress.moved_at.store(progress.connection.activity.moved(), Relaxed);
                Some(Ok(frame))
            }
            Some(Err(error)) => {
                progress.is_broken.store(true, Relaxed);
                Some(Err(io::Error::other(error)))
            }
            None => {
                this.progress = None;
                None
            }
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map(Body::size_hint).unwrap_or_default()
    }
}

impl Drop for Upload {
    /// A client that is still sending should get its response, not a reset. In HTTP/1.1 the connection sees to
    /// that. In HTTP/2 the stream has to be read: curl 7.88 takes even a reset without an error for a failure.
    fn drop(&mut self) {
        let unread = self.body.take().filter(|body| !body.is_end_stream());
        let (Some(mut body), Some(progress)) = (unread, &self.progress) else { return };
        if !progress.connection.activity.is_http2() {
            progress.connection.activity.has_unread_body.store(true, Relaxed);
        } else if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let discard = async move {
                while let Some(Ok(_)) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {}
            };
            runtime.spawn(tokio::time::timeout(LINGER, discard));
        }
    }
}

pub(super) enum Content {
    Text(Bytes),
    Backend { body: Incoming, _lease: Lease },
}

/// The body of a response.
pub(crate) struct Download {
    content: Content,
    exchange: Exchange,
}

impl Download {
    pub(super) fn new(content: Content, exchange: Exchange) -> Self {
        exchange.connection.activity.moved();
        Self { content, exchange }
    }
}

impl Body for Download {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let Self { content, exchange } = self.get_mut();
        let frame = match content {
            Content::Text(text) => (!text.is_empty()).then(|| Ok(Frame::data(std::mem::take(text)))),
            Content::Backend { body, .. } => ready!(Pin::new(body).poll_frame(cx)),
        };
        exchange.connection.activity.moved();
        exchange.note(|entry| match &frame {
            Some(Ok(frame)) => entry.bytes += length(frame),
            Some(Err(error)) => entry.error = Some(error.to_string()),
            None => {}
        });
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        match &self.content {
            Content::Text(text) => text.is_empty(),
            Content::Backend { body, .. } => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            Content::Text(text) => SizeHint::with_exact(text.len() as u64),
            Content::Backend { body, .. } => body.size_hint(),
        }
    }
}
