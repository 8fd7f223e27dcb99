//! One client connection: its PROXY header, TLS handshake, HTTP, time limits and end.

mod activity;
mod http2;
mod interim;
mod passthrough;
mod proxy_protocol;
mod rewind;
mod speak;
mod stream;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use self::activity::Activity;
pub(crate) use self::interim::Interim;
use self::rewind::Rewind;
use self::speak::speak;
use self::stream::Stream;
use crate::pool::Pool;
use crate::proxy::Peer;
use crate::table::Current;
use crate::workers::Workers;

/// How long to discard the body of a request that has been answered.
pub(crate) const LINGER: Duration = Duration::from_secs(5);

pub(crate) trait Io: AsyncRead + AsyncWrite + Unpin + Send + 'static {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Io for S {}

pub(crate) struct Accepted {
    pub(crate) stream: std::net::TcpStream,
    pub(crate) peer: IpAddr,
    pub(crate) tls: bool,
    pub(crate) slot: OwnedSemaphorePermit,
    pub(crate) drain: CancellationToken,
}

/// What the requests of one connection share.
pub(crate) struct Connection {
    pub(crate) peer: Peer,
    pub(crate) table: Arc<Current>,
    pub(crate) pool: Arc<Pool>,
    pub(crate) activity: Activity,
    /// Cancelled when the connection should end at the next opportunity.
    pub(crate) drain: CancellationToken,
    _slot: OwnedSemaphorePermit,
}

impl Connection {
    /// Returns when the time for draining is over.
    pub(crate) async fn drained(&self) {
        self.drain.cancelled().await;
        let limit = self.table.get().timeouts.drain_ms;
        tokio::time::sleep(Duration::from_millis(limit.into())).await;
    }
}

/// Errors here are the client's, and too common on the internet to log.
pub(crate) async fn serve(accepted: Accepted, workers: Arc<Workers>, pool: Arc<Pool>) -> io::Result<()> {
    let Accepted { stream, mut peer, tls, slot, drain } = accepted;
    let mut stream = TcpStream::from_std(stream)?;
    let deadline = Instant::now() + Duration::from_millis(workers.table.get().timeouts.handshake_ms.into());
    let mut unread = Vec::new();
    let is_trusted = |peer| workers.table.get().proxies.addresses.contains(peer);
    if is_trusted(peer) {
        let source = timeout_at(deadline, proxy_protocol::read(&mut stream, &mut unread)).await??;
        peer = source.map_or(peer, |source| source.to_canonical());
    }
    let activity = Activity::new(is_trusted(peer));
    let peer = Peer::new(peer, tls);
    let table = workers.table.clone();
    let connection = Arc::new(Connection { peer, table, pool, activity, drain, _slot: slot });
    if tls && connection.table.get().https_fallback.is_some() {
        let name =
            timeout_at(deadline, Box::pin(passthrough::server_name(&mut stream, &mut unread))).await??;
        if !name.is_some_and(|name| connection.table.get().has_host(&name)) {
            return Box::pin(passthrough::relay(stream, &unread, &connection)).await;
        }
    }
    let stream = Rewind::new(Stream::new(stream, connection.clone()), unread.into());
    // The boxes keep what only TLS needs out of the memory of plain connections.
    if !tls {
        Box::pin(speak(stream, connection)).await;
        return Ok(());
    }
    let handshake = async {
        let mut stream = Box::new(workers.tls.accept(stream).await?);
        let is_challenge = stream.get_ref().1.alpn_protocol() == Some(crate::tls::ACME);
        if is_challenge { stream.shutdown().await.map(|()| None) } else { Ok(Some(stream)) }
    };
    if let Some(stream) = timeout_at(deadline, Box::pin(handshake)).await?? {
        Box::pin(speak(Rewind::new(stream, Bytes::new()), connection)).await;
    }
    Ok(())
}
