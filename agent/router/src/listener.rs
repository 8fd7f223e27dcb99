//! A listening socket, and the task that passes its connections to the workers.

use std::future::poll_fn;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener as Socket;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::connection::workers::Workers;
use crate::serve::{self, Accepted};
use crate::socket::tune;

/// The kernel lowers it to `net.core.somaxconn`.
const BACKLOG: i32 = 65_535;

/// An address to listen on, as configured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Port {
    pub(crate) address: SocketAddr,
    pub(crate) tls: bool,
}

pub(crate) struct Listener {
    socket: Arc<Socket>,
    accepting: JoinHandle<()>,
    drain: CancellationToken,
}

impl Listener {
    pub(crate) fn start(socket: TcpListener, tls: bool, workers: &Arc<Workers>) -> io::Result<Self> {
        let socket = Arc::new(Socket::from_std(socket)?);
        let drain = CancellationToken::new();
        let from = socket.clone();
        let token = drain.clone();
        let workers = workers.clone();
        let accepting = tokio::spawn(async move {
            token.run_until_cancelled(accept(&from, tls, &workers, &token)).await;
        });
        Ok(Self { socket, accepting, drain })
    }

    pub(crate) fn socket(&self) -> &Socket {
        &self.socket
    }

    /// Stops accepting, and tells the open connections to finish.
    pub(crate) async fn close(self) {
        self.drain.cancel();
        let _ = self.accepting.await;
    }
}

/// Nothing is awaited between `accept` and `spawn`, so cancelling this loses no connection.
async fn accept(socket: &Socket, tls: bool, workers: &Arc<Workers>, drain: &CancellationToken) {
    loop {
        // The slot is held only during each poll, or idle listeners would count as connections.
        let mut slot = None;
        let polled = poll_fn(|cx| {
            slot = workers.slots.clone().try_acquire_owned().ok();
            let polled = if slot.is_some() { socket.poll_accept(cx).map(Some) } else { Poll::Ready(None) };
            slot.take_if(|_| polled.is_pending());
            polled
        });
        let (Some(accepted), Some(slot)) = (polled.await, slot) else {
            drop(workers.slots.acquire().await);
            continue;
        };
        match accepted.and_then(|(stream, peer)| Ok((stream.into_std()?, peer))) {
            Ok((stream, peer)) => {
                let worker = workers.next();
                let peer = peer.ip().to_canonical();
                let drain = drain.child_token();
                let accepted = Accepted { stream, peer, tls, slot, drain };
                worker.runtime.spawn(serve::serve(accepted, workers.clone(), worker.pool.clone()));
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

/// Makes a socket that does not block.
pub type OpenSocket = fn(AddressFamily, SocketType) -> io::Result<OwnedFd>;

pub(crate) fn open_here(family: AddressFamily, kind: SocketType) -> io::Result<OwnedFd> {
    Ok(rustix::net::socket_with(family, kind, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, None)?)
}

pub(crate) fn bind(address: SocketAddr, open: OpenSocket) -> io::Result<TcpListener> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let is_all = address.is_ipv6() && address.ip().is_unspecified();
    let socket = match open(family, SocketType::STREAM) {
        Err(error) if is_all && Errno::from_io_error(&error) == Some(Errno::AFNOSUPPORT) => {
            return bind((Ipv4Addr::UNSPECIFIED, address.port()).into(), open);
        }
        socket => socket?,
    };
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    sockopt::set_socket_reuseaddr(&socket, true)?;
    // Accepted sockets inherit these options.
    tune(&socket)?;
    rustix::net::bind(&socket, &address)?;
    rustix::net::listen(&socket, BACKLOG)?;
    Ok(socket.into())
}
