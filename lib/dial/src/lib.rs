//! Connects to a host of the cluster, which may be behind a NAT or at the end of a path that drops large packets.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::net::{TcpSocket, TcpStream, lookup_host};

/// Fits IPv6's minimum MTU, so a connection does not depend on ICMP to find the path's.
const MAX_SEGMENT_BYTES: u32 = 1220;
/// How long a host's own address is tried alone, before its public one.
pub const PUBLIC_DELAY: Duration = Duration::from_millis(250);
/// How long both are tried before a slower way, through other hosts.
pub const DETOUR_DELAY: Duration = Duration::from_secs(2);

/// A way to connect, and how long it leaves the ways before it to themselves.
pub type Attempt<'a, T> = (Duration, BoxFuture<'a, io::Result<T>>);

/// Connects to `host:port`, without Nagle's delay.
///
/// # Errors
/// That of the last of the host's addresses.
pub async fn tcp(address: &str) -> io::Result<TcpStream> {
    let mut outcome = Err(io::Error::other("the name has no address"));
    for address in lookup_host(address).await? {
        outcome = connect(address).await;
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_nodelay(true)?;
    if !address.ip().is_loopback() {
        socket2::SockRef::from(&socket).set_tcp_mss(MAX_SEGMENT_BYTES)?;
    }
    socket.connect(address).await
}

/// Whether this host has the address.
pub fn is_local(address: IpAddr) -> bool {
    !std::net::UdpSocket::bind((address, 0))
        .is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

/// The port of `host:port`.
pub fn port(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok()
}

/// `host:port` with another host.
pub fn with_host(address: &str, host: IpAddr) -> String {
    SocketAddr::new(host, port(address).unwrap_or_default()).to_string()
}

/// The first attempt that succeeds. Each begins after its delay, or as soon as all before it have failed. A refused
/// connection ends them all, unless the host `is_behind_nat`: then it may come from another host.
///
/// # Errors
/// That of the first attempt.
pub async fn first<T>(attempts: Vec<Attempt<'_, T>>, is_behind_nat: bool) -> io::Result<T> {
    let mut waiting = attempts.into_iter().enumerate().peekable();
    let mut running = FuturesUnordered::new();
    let mut error = io::Error::other("it has no address");
    loop {
        let delay = waiting.peek().map(|(_, (delay, _))| *delay);
        let ended = match delay {
            Some(delay) => tokio::time::timeout(delay, running.next()).await.ok().flatten(),
            None => running.next().await,
        };
        match ended {
            Some((_, Ok(connection))) => return Ok(connection),
            Some((0, Err(own))) => {
                error = own;
                if error.kind() == io::ErrorKind::ConnectionRefused && !is_behind_nat {
                    return Err(error);
                }
            }
            Some(_) => {}
            None => {
                let Some((place, (_, attempt))) = waiting.next() else { return Err(error) };
                running.push(async move { (place, attempt.await) });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    const LONG: Duration = Duration::from_secs(3600);

    fn after(delay: Duration, outcome: Result<u8, io::ErrorKind>) -> Attempt<'static, u8> {
        (delay, Box::pin(ready(outcome.map_err(Into::into))))
    }

    #[tokio::test]
    async fn a_silent_address_is_overtaken() {
        let attempts = vec![(LONG, Box::pin(pending()) as _), after(Duration::from_millis(1), Ok(2))];
        assert_eq!(first(attempts, false).await.unwrap(), 2);
    }

    #[tokio::test]
    async fn a_refusal_is_final_only_without_nat() {
        let attempts = || vec![after(LONG, Err(io::ErrorKind::ConnectionRefused)), after(LONG, Ok(2))];
        assert_eq!(first(attempts(), true).await.unwrap(), 2);
        assert_eq!(first(attempts(), false).await.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
    }
}
