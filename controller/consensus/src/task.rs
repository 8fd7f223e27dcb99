//! The `raft` thread: performs what the driver says, and nothing else.
//!
//! One named OS thread with a little runtime of its own, so that neither a busy
//! API nor a slow disk can disturb the other's time:
//!
//! ```text
//!   Store::propose ──(bounded queue)──► raft thread ──► log (write + fdatasync)
//!   peers' messages ──(bounded queue)─►      │  └─────► Outbox (a bounded queue per peer)
//!   clock, every 100 ms ──────────────►      │
//!   snapshot thread: done ────────────►      └──► apply ──► Store (state, changes), replies
//! ```
//!
//! Each turn takes *everything* that is queued as one proposal batch: one write
//! and one sync, however many callers wait. A reply leaves after the sync and
//! after the state with the change in it was published.
//!
//! A failed write ends the thread, and with it the process; what it had under
//! way is not acknowledged.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use controller_core::State;
use tokio::sync::oneshot;

use super::driver::Consensus;
use super::log_store::LogStore;
use super::outbox::Outbox;
use super::settings::{OpenError, RaftSettings};
use super::snapshot::{self, SnapshotPolicy, Snapshots};
use super::turn::Turn;
use super::waiting::Waiting;
use crate::store::{self, RaftStatus, Store};
use crate::turn::RaftError;

/// The running thread.
#[derive(Debug)]
pub struct RaftThread {
    thread: JoinHandle<()>,
    ended: oneshot::Receiver<Result<(), RaftError>>,
}

impl RaftThread {
    /// Waits for the thread to end by itself, which is always a failure.
    pub async fn failed(&mut self) -> RaftError {
        match (&mut self.ended).await {
            Ok(Err(error)) => error,
            Ok(Ok(())) | Err(_) => RaftError::Panic("it exited unexpectedly".to_owned()),
        }
    }

    /// Ends it after what is under way, and closes the log.
    pub async fn stop(mut self, store: &Store) -> Result<(), RaftError> {
        store.stop().await;
        let outcome = (&mut self.ended).await.unwrap_or(Ok(()));
        // It says so as its last act.
        let _ = self.thread.join();
        outcome
    }
}

/// As [`start_in_group`], for a controller without others.
///
/// # Errors
/// As there.
pub fn start(
    settings: &RaftSettings,
    policy: SnapshotPolicy,
    log: Arc<dyn LogStore>,
) -> Result<(Store, RaftThread), RaftError> {
    start_in_group(settings, policy, log, Outbox::default())
}

/// Rebuilds the state from the log and starts the thread. What it has to say to others is left in `outbox`.
///
/// # Errors
/// When the log is damaged or not this voter's; nothing was changed then.
pub fn start_in_group(
    settings: &RaftSettings,
    policy: SnapshotPolicy,
    log: Arc<dyn LogStore>,
    outbox: Outbox,
) -> Result<(Store, RaftThread), RaftError> {
    let state = match log.snapshot().map_err(OpenError::Log)? {
        Some(snapshot) => snapshot::decode(&snapshot)?,
        None => State::default(),
    };
    let driver = Consensus::open(settings, Arc::clone(&log))?;
    let id = settings.id;
    let status = RaftStatus { id, applied: driver.applied(), ..RaftStatus::default() };
    let (store, publisher, inbox) = store::open(state, status);
    let snapshots = Snapshots::new(policy);
    let waiting = Waiting::default();
    let turn = Turn { id, driver, log, publisher, outbox, snapshots, waiting, unsent: Vec::new() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let (sender, ended) = oneshot::channel();
    let body = move || {
        let run = AssertUnwindSafe(|| runtime.block_on(turn.run(inbox)));
        let outcome = catch_unwind(run).unwrap_or_else(|panic| Err(RaftError::Panic(words(panic.as_ref()))));
        let _ = sender.send(outcome);
    };
    let thread = thread::Builder::new().name("raft".to_owned()).spawn(body)?;
    Ok((store, RaftThread { thread, ended }))
}

/// The message of a panic.
fn words(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_else(|| "no panic message".to_owned())
}
