//! What all builds on a host share: the engine, client sessions, cached contexts and the limit on parallel steps.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use agent_engine::Engine;
use tokio::sync::Semaphore;

use crate::contexts::ContextCache;
use crate::session::Sessions;

/// Commands that run at once on each core. Many of them wait for the network.
const STEPS_PER_CORE: usize = 8;
/// Builds that end within this time share one garbage collection.
const TRIM_DELAY: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(crate) struct Worker {
    pub(crate) engine: Engine,
    pub(crate) sessions: Sessions,
    pub(crate) contexts: ContextCache,
    /// A `RUN` holds one permit while its container exists.
    pub(crate) slots: Semaphore,
    is_trim_due: AtomicBool,
}

impl Worker {
    pub(crate) fn new(engine: Engine) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            engine,
            sessions: Sessions::default(),
            contexts: ContextCache::default(),
            slots: Semaphore::new(STEPS_PER_CORE * cores),
            is_trim_due: AtomicBool::new(false),
        }
    }

    /// Schedules a garbage collection of the build cache, unless one is pending.
    pub(crate) fn trim_soon(self: &Arc<Self>) {
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        if self.is_trim_due.swap(true, Ordering::SeqCst) {
            return;
        }
        let worker = Arc::downgrade(self);
        runtime.spawn(async move {
            tokio::time::sleep(TRIM_DELAY).await;
            let Some(worker) = worker.upgrade() else { return };
            worker.is_trim_due.store(false, Ordering::SeqCst);
            worker.engine.trim_builds().await;
        });
    }
}
