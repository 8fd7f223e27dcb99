//! Notices that the table has gone stale: no agent confirms it, and none of its tasks accepts connections. The router then
//! closes its ports, so that clients try the next address of the host name instead of getting 502.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::{StreamExt, stream};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::Config;
use crate::table::Table;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Tasks that are tried at once.
const MAX_PROBES: usize = 32;

/// Checks one table.
pub(crate) struct Check {
    table: Arc<Table>,
    tasks: BTreeSet<SocketAddr>,
    unconfirmed: Duration,
}

impl Check {
    /// `None` if the configuration never goes stale.
    pub(crate) fn new(config: &Config, table: Arc<Table>) -> Option<Self> {
        let unconfirmed = Duration::from_millis(config.stale_after_ms?.into());
        let backends =
            config.routes.iter().filter(|route| !route.leads_to_agent).flat_map(|route| &route.backends);
        let tasks = backends
            .flat_map(|backend| &backend.addresses)
            .chain(&config.http_fallback)
            .chain(&config.https_fallback)
            .copied()
            .collect();
        Some(Self { table, tasks, unconfirmed })
    }

    /// Returns once the table is stale; drop it when the table is confirmed. Tasks are probed only after a request failed.
    pub(crate) async fn until_stale(self) {
        self.table.has_failed.store(false, Relaxed);
        sleep(self.unconfirmed).await;
        while !self.table.has_failed.swap(false, Relaxed) || self.any_task_accepts().await {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Returns once a task accepts connections again.
    pub(crate) async fn until_usable(self) {
        while !self.any_task_accepts().await {
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn any_task_accepts(&self) -> bool {
        let limit = Duration::from_millis(self.table.timeouts.connect_ms.into());
        let probe = |task| timeout(limit, TcpStream::connect(task));
        let probes = stream::iter(self.tasks.iter().copied()).map(probe).buffer_unordered(MAX_PROBES);
        probes.any(|result| std::future::ready(matches!(result, Ok(Ok(_))))).await
    }
}
