//! Serves one client: its PROXY header, the TLS handshake, and then HTTP.

mod http2;
mod speak;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use self::speak::speak;
use crate::connection::activity::Activity;
use crate::connection::peer::Peer;
use crate::connection::pool::Pool;
use crate::connection::rewind::Rewind;
use crate::connection::stream::Stream;
use crate::connection::workers::Workers;
use crate::connection::{Connection, passthrough, proxy_protocol};

pub(crate) struct Accepted {
    pub(crate) stream: std::net::TcpStream,
    pub(crate) peer: IpAddr,
    pub(crate) tls: bool,
    pub(crate) slot: OwnedSemaphorePermit,
    pub(crate) drain: CancellationToken,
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
