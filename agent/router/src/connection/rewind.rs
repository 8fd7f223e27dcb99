//! A stream that can be read ahead of its user, and that knows whether all that was written has been flushed.
//! It also writes the 1xx responses of HTTP/1.1, between what hyper writes.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Interim;

pub(crate) struct Rewind<S> {
    stream: S,
    /// What the next reads return.
    pub(crate) unread: Bytes,
    pub(crate) is_writing: Arc<AtomicBool>,
    pub(crate) interim: Option<Arc<Interim>>,
    /// The rest of the 1xx responses that are being written.
    unwritten: Bytes,
}

impl<S: AsyncRead + Unpin> Rewind<S> {
    pub(crate) fn new(stream: S, unread: Bytes) -> Self {
        Self { stream, unread, is_writing: Arc::default(), interim: None, unwritten: Bytes::new() }
    }

    /// Adds to `unread`, and holds no buffer while it waits. Fails at the end of the stream.
    pub(crate) async fn read_ahead(&mut self) -> io::Result<()> {
        poll_fn(|cx| {
            let mut space = [0; 2048];
            let mut buf = ReadBuf::new(&mut space);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buf))?;
            self.unread = [&self.unread, buf.filled()].concat().into();
            Poll::Ready(if buf.filled().is_empty() {
                Err(io::ErrorKind::UnexpectedEof.into())
            } else {
                Ok(())
            })
        })
        .await
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Rewind<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            return Pin::new(&mut self.stream).poll_read(cx, buf);
        }
        let length = self.unread.len().min(buf.remaining());
        buf.put_slice(&self.unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> Rewind<S> {
    /// Comes before every write.
    fn poll_unwritten(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_writing.store(true, Relaxed);
        while !self.unwritten.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.unwritten))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.unwritten.advance(written),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Rewind<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_unwritten(cx))?;
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_unwritten(cx))?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    /// hyper calls this whenever its task runs and it has nothing left to write, so no response is half sent.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_unwritten(cx))?;
        if let Some(interim) = self.interim.as_ref().filter(|interim| interim.is_waiting()) {
            self.unwritten = interim.take_as_http1().into();
            // The final response waits for this.
            cx.waker().wake_by_ref();
            ready!(self.poll_unwritten(cx))?;
        }
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.is_writing.store(flushed.is_pending(), Relaxed);
        flushed
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_writing.store(true, Relaxed);
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
