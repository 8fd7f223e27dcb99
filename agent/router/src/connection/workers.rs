//! The threads that serve connections. Each has its own runtime and pool, so a request never changes threads.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::JoinHandle;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use super::pool::Pool;
use crate::table::Current;

const MAX_THREADS: usize = 16;
/// Further clients wait in the kernel's queue.
const MAX_CONNECTIONS: usize = 100_000;
/// File descriptors that are not for connections.
const RESERVED_FILES: usize = 256;

/// The workers, and what they share.
pub(crate) struct Workers {
    pub(crate) table: Arc<Current>,
    pub(crate) tls: TlsAcceptor,
    /// One permit for each client connection.
    pub(crate) slots: Arc<Semaphore>,
    capacity: usize,
    all: Vec<Worker>,
    turn: AtomicUsize,
}

pub(crate) struct Worker {
    pub(crate) runtime: Handle,
    pub(crate) pool: Arc<Pool>,
}

/// Ends the threads, and with them all connections, when dropped.
#[derive(Default)]
pub(crate) struct Threads {
    stop: CancellationToken,
    handles: Vec<JoinHandle<()>>,
}

impl Workers {
    pub(crate) fn start() -> io::Result<(Arc<Self>, Threads)> {
        let capacity = capacity();
        let mut threads = Threads::default();
        let mut all = Vec::new();
        let table = Arc::new(Current::default());
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from).min(MAX_THREADS) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let pool = Arc::new(Pool::default());
            let stop = threads.stop.clone();
            all.push(Worker { runtime: runtime.handle().clone(), pool: pool.clone() });
            let table = table.clone();
            let work = move || {
                runtime.block_on(stop.run_until_cancelled(pool.close_idle(&table)));
            };
            threads.handles.push(std::thread::Builder::new().name("router".into()).spawn(work)?);
        }
        let tls = crate::tls::acceptor(table.clone()).map_err(io::Error::other)?;
        let slots = Arc::new(Semaphore::new(capacity));
        Ok((Arc::new(Self { table, tls, slots, capacity, all, turn: AtomicUsize::new(0) }), threads))
    }

    /// The worker for a new connection.
    pub(crate) fn next(&self) -> &Worker {
        &self.all[self.turn.fetch_add(1, Relaxed) % self.all.len()]
    }

    pub(crate) fn connections(&self) -> usize {
        self.capacity - self.slots.available_permits()
    }

    /// Returns once no client is connected.
    pub(crate) async fn drained(&self) {
        while self.connections() > 0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.stop.cancel();
        for thread in self.handles.drain(..) {
            let _ = thread.join();
        }
    }
}

/// Raises the limit on open files, and returns how many clients fit if half of them have a request at a task.
fn capacity() -> usize {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let files = getrlimit(Resource::Nofile).current.and_then(|files| usize::try_from(files).ok());
    (files.unwrap_or(usize::MAX).saturating_sub(RESERVED_FILES) / 3 * 2).clamp(16, MAX_CONNECTIONS)
}
