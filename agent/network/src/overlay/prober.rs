//! Runs a round of probes about once a second, for as long as there are other nodes.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use agent_base::problems;
use tokio::{
    sync::{Mutex, Notify},
    task::JoinHandle,
    time::Instant,
};

use super::{
    ping::{self, Pinger},
    state::State,
};

/// Rounds differ in length, so that two nodes do not keep dialling each other at the same moment.
const MIN_ROUND_MS: u64 = 800;
const JITTER_MS: u64 = 400;

/// The probing task; ends when this is dropped.
#[derive(Debug)]
pub(super) struct Prober {
    task: JoinHandle<()>,
    wake: Arc<Notify>,
}

impl Drop for Prober {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Prober {
    pub(super) fn start(state: &Arc<Mutex<Option<State>>>) -> Self {
        let wake = Arc::new(Notify::new());
        let woken = Arc::clone(&wake);
        let state = Arc::downgrade(state);
        let task = tokio::spawn(async move {
            loop {
                woken.notified().await;
                probe(&state, &woken).await;
            }
        });
        Self { task, wake }
    }

    /// There may be new nodes.
    pub(super) fn wake(&self) {
        self.wake.notify_one();
    }
}

/// Returns when there is nobody to probe.
async fn probe(state: &Weak<Mutex<Option<State>>>, woken: &Notify) -> Option<()> {
    let mut probes = state.upgrade()?.lock().await.as_mut()?.plan_probes()?;
    let opened = Pinger::open();
    problems::track("probes", "cannot probe the paths to other nodes", &opened);
    let mut pinger = opened.ok()?;
    loop {
        let deadline = Instant::now() + Duration::from_millis(MIN_ROUND_MS + ping::random() % JITTER_MS);
        let replies = pinger.exchange(&probes, deadline).await;
        state.upgrade()?.lock().await.as_mut()?.follow_probes(&replies).await;
        tokio::select! {
            () = pinger.idle(deadline) => {}
            () = woken.notified() => {}
        }
        probes = state.upgrade()?.lock().await.as_mut()?.plan_probes()?;
    }
}
