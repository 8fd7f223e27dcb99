//! The state of a client's connection, and the worker and the pool of connections to tasks that it uses.

pub(crate) mod activity;
mod interim;
pub(crate) mod passthrough;
pub(crate) mod peer;
pub(crate) mod pool;
pub(crate) mod proxy_protocol;
pub(crate) mod rewind;
pub(crate) mod stream;
pub(crate) mod upload;
pub(crate) mod workers;

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;

use self::activity::Activity;
use self::peer::Peer;
use self::pool::Pool;
use crate::socket::Io;
use crate::table::Current;

pub(crate) use self::interim::Interim;

/// How long to discard the body of a request that has been answered.
pub(crate) const LINGER: Duration = Duration::from_secs(5);

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Io for S {}

/// What the requests of one connection share.
pub(crate) struct Connection {
    pub(crate) peer: Peer,
    pub(crate) table: Arc<Current>,
    pub(crate) pool: Arc<Pool>,
    pub(crate) activity: Activity,
    /// Cancelled when the connection should end at the next opportunity.
    pub(crate) drain: CancellationToken,
    pub(crate) _slot: OwnedSemaphorePermit,
}

impl Connection {
    /// Returns when the time for draining is over.
    pub(crate) async fn drained(&self) {
        self.drain.cancelled().await;
        let limit = self.table.get().timeouts.drain_ms;
        tokio::time::sleep(Duration::from_millis(limit.into())).await;
    }
}
