//! Sockets to clients and to tasks.

pub(crate) mod task;

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite};

pub(crate) trait Io: AsyncRead + AsyncWrite + Unpin + Send + 'static {}

/// Sends small writes at once, and notices within two minutes that a silent peer is gone.
pub(crate) fn tune(socket: &impl AsFd) -> io::Result<()> {
    sockopt::set_tcp_nodelay(socket, true)?;
    sockopt::set_socket_keepalive(socket, true)?;
    sockopt::set_tcp_keepidle(socket, Duration::from_secs(60))?;
    Ok(sockopt::set_tcp_keepintvl(socket, Duration::from_secs(6))?)
}
