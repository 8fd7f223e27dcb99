//! Accepts unescaped quotation marks in the request line. Scripts with `curl` write JSON filters that way and Docker
//! accepts it, but hyper requires `%22`. Only the first request of a connection is rewritten: clients that reuse
//! connections escape correctly.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The longest request line that is rewritten.
const MAX_REQUEST_LINE_BYTES: usize = 64 << 10;

/// A connection on which the quotation marks of the first line are escaped.
#[derive(Debug)]
pub(crate) struct Unquoted<S> {
    stream: S,
    /// What was read of the first line.
    line: Vec<u8>,
    /// How much of it was passed on; `None` until it is whole.
    passed: Option<usize>,
}

impl<S> Unquoted<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self { stream, line: Vec::new(), passed: None }
    }
}

/// Escapes the quotation marks in the first line of `bytes`.
fn escape_quotes(bytes: &[u8]) -> Vec<u8> {
    let end = bytes.iter().position(|byte| *byte == b'\n').unwrap_or(bytes.len());
    let (line, rest) = bytes.split_at(end);
    let mut whole = Vec::with_capacity(bytes.len() + 16);
    for byte in line {
        match byte {
            b'"' => whole.extend_from_slice(b"%22"),
            other => whole.push(*other),
        }
    }
    whole.extend_from_slice(rest);
    whole
}

impl<S: AsyncRead + Unpin> AsyncRead for Unquoted<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let own = &mut *self;
        while own.passed.is_none() {
            let mut piece = [0; 4096];
            let mut buffer = ReadBuf::new(&mut piece);
            ready!(Pin::new(&mut own.stream).poll_read(context, &mut buffer))?;
            let read = buffer.filled();
            own.line.extend_from_slice(read);
            if read.is_empty() || read.contains(&b'\n') || own.line.len() > MAX_REQUEST_LINE_BYTES {
                own.line = escape_quotes(&own.line);
                own.passed = Some(0);
            }
        }
        let passed = own.passed.unwrap_or_default();
        if passed == own.line.len() {
            return Pin::new(&mut own.stream).poll_read(context, into);
        }
        let count = into.remaining().min(own.line.len() - passed);
        into.put_slice(&own.line[passed..passed + count]);
        own.passed = Some(passed + count);
        if passed + count == own.line.len() {
            own.line = Vec::new();
            own.passed = Some(0);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Unquoted<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn marks_are_written_out_in_the_first_line_only() {
        let (mut client, server) = tokio::io::duplex(7);
        let sent = b"GET /x?f={\"a\":[\"b\"]} HTTP/1.1\r\nA: \"b\"\r\n\r\n\"body\"";
        let write = async {
            client.write_all(sent).await.unwrap();
            client.shutdown().await.unwrap();
        };
        let mut got = Vec::new();
        let mut server = Unquoted::new(server);
        let (read, ()) = tokio::join!(server.read_to_end(&mut got), write);
        read.unwrap();
        let expected = "GET /x?f={%22a%22:[%22b%22]} HTTP/1.1\r\nA: \"b\"\r\n\r\n\"body\"";
        assert_eq!(String::from_utf8(got).unwrap(), expected);
    }
}
