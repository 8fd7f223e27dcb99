//! An rtnetlink connection on which no request waits for a lost reply.
//!
//! The kernel carries out a request, and queues its reply, within the `send`. That can take long while it holds its link
//! lock, so each connection has a thread of its own. It also means that a reply which is not in the socket after the
//! `send` never comes: its request fails with `ENOBUFS`, and the caller reads back or undoes what it may have changed.

use std::cell::Cell;
use std::future::Future;
use std::io;
use std::task::{Context, Poll};

use bytes::BufMut;
use futures::channel::oneshot;
use futures::executor::block_on;
use futures::{StreamExt as _, TryStreamExt as _, future};
use nix::libc::{ENOBUFS, MSG_DONTWAIT};
use rtnetlink::Handle;
use rtnetlink::packet_core::NLMSG_ERROR;
use rtnetlink::packet_route::link::LinkMessage;
use rtnetlink::sys::protocols::NETLINK_ROUTE;
use rtnetlink::sys::{AsyncSocket, Socket, SocketAddr};

use super::error::NetworkError;

/// The header of a netlink message: length, type, flags, sequence number and port.
type Header = [u8; 16];

/// An open connection. Its thread ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(super) handle: Handle,
    _stop: oneshot::Sender<()>,
}

impl Connection {
    /// Connects to the network namespace of the calling thread.
    pub(super) fn open() -> io::Result<Self> {
        Self::over(RequestSocket::new(NETLINK_ROUTE)?)
    }

    fn over(socket: RequestSocket) -> io::Result<Self> {
        let (connection, handle, unsolicited) = rtnetlink::from_socket(socket);
        let (stop, stopped) = oneshot::channel();
        let serve = future::select(connection, unsolicited.for_each(|_| future::ready(())));
        let run = move || drop(block_on(future::select(serve, stopped)));
        std::thread::Builder::new().name("netlink".into()).spawn(run)?;
        Ok(Self { handle, _stop: stop })
    }

    /// The link of this name, if there is one.
    pub(super) async fn find(&self, name: &str) -> Result<Option<LinkMessage>, NetworkError> {
        let get = self.handle.link().get().match_name(name.to_owned()).execute();
        let mut get = std::pin::pin!(get);
        match request(|| format!("look up interface '{name}'"), get.try_next()).await {
            Err(NetworkError::Link { source, .. }) if is_gone(&source) => Ok(None),
            other => other,
        }
    }

    /// The index of the link of this name.
    pub(super) async fn index(&self, name: &str) -> Result<u32, NetworkError> {
        let link = self.find(name).await?;
        link.map(|link| link.header.index).ok_or_else(|| NetworkError::Link {
            action: format!("find interface '{name}'"),
            source: io::ErrorKind::NotFound.into(),
        })
    }
}

/// A blocking socket that follows the replies to each request with an error. Only a request that is still open gets it.
/// The library reads until nothing is left before it sends the next one.
struct RequestSocket {
    socket: Socket,
    /// The request whose replies are being read.
    sent: Cell<Option<Header>>,
}

impl AsyncSocket for RequestSocket {
    fn new(protocol: isize) -> io::Result<Self> {
        Ok(Self { socket: Socket::new(protocol)?, sent: Cell::new(None) })
    }

    fn socket_ref(&self) -> &Socket {
        &self.socket
    }

    fn socket_mut(&mut self) -> &mut Socket {
        &mut self.socket
    }

    fn poll_send(&self, context: &mut Context<'_>, message: &[u8]) -> Poll<io::Result<usize>> {
        // An error would end the connection. Without a reply, only this request fails.
        if let Err(error) = self.socket.send(message, 0) {
            tracing::warn!(%error, "cannot send a netlink request");
        }
        self.sent.set(message.first_chunk().copied());
        context.waker().wake_by_ref();
        Poll::Ready(Ok(message.len()))
    }

    fn poll_send_to(
        &self,
        context: &mut Context<'_>,
        message: &[u8],
        _kernel: &SocketAddr,
    ) -> Poll<io::Result<usize>> {
        self.poll_send(context, message)
    }

    fn poll_recv<B: BufMut>(&self, _: &mut Context<'_>, buffer: &mut B) -> Poll<io::Result<()>> {
        let Some(request) = self.sent.get() else { return Poll::Pending };
        match self.socket.recv(buffer, MSG_DONTWAIT) {
            Ok(_) => {}
            // The kernel queues nothing more until what it could queue has been read.
            Err(error) if error.raw_os_error() == Some(ENOBUFS) => put_loss(&request, buffer),
            Err(_) => {
                self.sent.set(None);
                put_loss(&request, buffer);
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_recv_from<B: BufMut>(
        &self,
        context: &mut Context<'_>,
        buffer: &mut B,
    ) -> Poll<io::Result<SocketAddr>> {
        self.poll_recv(context, buffer).map_ok(|()| SocketAddr::new(0, 0))
    }

    fn poll_recv_from_full(&self, _: &mut Context<'_>) -> Poll<io::Result<(Vec<u8>, SocketAddr)>> {
        Poll::Ready(Err(io::ErrorKind::Unsupported.into()))
    }
}

/// Writes the message with which the kernel would fail `request` with `ENOBUFS`.
fn put_loss(request: &Header, buffer: &mut impl BufMut) {
    const LENGTH: u32 = 36;
    buffer.put_u32_ne(LENGTH);
    buffer.put_u16_ne(NLMSG_ERROR);
    buffer.put_u16_ne(0);
    buffer.put_slice(&request[8..]);
    buffer.put_i32_ne(-ENOBUFS);
    buffer.put_slice(request);
}

/// Runs a request and names what it was for when it fails.
pub(crate) async fn request<T>(
    action: impl FnOnce() -> String,
    request: impl Future<Output = Result<T, rtnetlink::Error>>,
) -> Result<T, NetworkError> {
    request.await.map_err(|error| NetworkError::Link { action: action(), source: to_io(error) })
}

fn to_io(error: rtnetlink::Error) -> io::Error {
    match error {
        rtnetlink::Error::NetlinkError(message) => message.to_io(),
        other => io::Error::other(other),
    }
}

pub(crate) fn is_gone(error: &io::Error) -> bool {
    let code = error.raw_os_error();
    [rustix::io::Errno::NODEV, rustix::io::Errno::NOENT]
        .iter()
        .any(|errno| code == Some(errno.raw_os_error()))
}

#[cfg(test)]
mod tests {
    use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_REQUEST, NLMSG_NOOP};

    use super::*;

    #[test]
    fn a_request_whose_reply_the_kernel_drops_fails_and_the_next_one_works() {
        let socket = RequestSocket::new(NETLINK_ROUTE).unwrap();
        socket.socket.set_rx_buf_sz(0).unwrap();
        let mut noop = Vec::new();
        noop.put_u32_ne(16);
        noop.put_u16_ne(NLMSG_NOOP);
        noop.put_u16_ne(NLM_F_REQUEST | NLM_F_ACK);
        noop.put_u64_ne(0);
        socket.socket.send(&noop.repeat(100), 0).unwrap();

        let connection = Connection::over(socket).unwrap();
        let Err(NetworkError::Link { source, .. }) = block_on(connection.index("lo")) else {
            panic!("a reply came")
        };
        assert_eq!(source.raw_os_error(), Some(ENOBUFS));
        assert_eq!(block_on(connection.index("lo")).unwrap(), 1);
    }

    #[test]
    fn a_thousand_requests_at_once_are_all_answered() {
        let connection = Connection::open().unwrap();
        let answers = block_on(future::try_join_all((0..1000).map(|_| connection.index("lo"))));
        assert_eq!(answers.unwrap(), [1; 1000]);
    }
}
