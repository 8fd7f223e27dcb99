//! A controller's disk: writes take time, and a crash loses, keeps or tears what was not durable yet.
//!
//! What is written goes through the same steps as in the controller's `raft` thread, so a torn write ends between two
//! of them. A batch itself is whole or absent: that is the contract of every `LogStore`.

use std::collections::VecDeque;
use std::sync::Arc;

use controller_consensus::{LogError, LogStore, MemoryLog, Persist};
use itest::rng::Rng;

use crate::queue::{MS, Time};

/// See the module.
#[derive(Debug)]
pub(crate) struct Disk {
    /// What is durable.
    pub(crate) log: Arc<MemoryLog>,
    /// What the process has asked for and the disk has not done.
    pub(crate) writing: VecDeque<Persist>,
    /// Longest duration of a write.
    pub(crate) slowness: Time,
    /// No room: every write fails.
    pub(crate) full: bool,
}

/// A disk in order.
pub(crate) const QUICK: Time = MS;

impl Disk {
    /// An empty one.
    pub(crate) fn new() -> Self {
        Self { log: Arc::default(), writing: VecDeque::new(), slowness: QUICK, full: false }
    }

    /// Whether an entry is durable here, by itself or in a snapshot.
    pub(crate) fn has(&self, index: u64, term: u64) -> bool {
        let entries = self.log.entries(index, index + 1, u64::MAX).unwrap_or_default();
        entries.first().is_some_and(|entry| entry.term == term)
            || self.log.load().is_ok_and(|contents| contents.snapshot.0 >= index)
    }

    /// How long the next write takes.
    pub(crate) fn duration(&self, rng: &mut Rng) -> Time {
        rng.between(MS / 10, self.slowness)
    }

    /// Performs the first `steps` of the two that a write has.
    pub(crate) fn write(&self, persist: &Persist, steps: usize) -> Result<(), LogError> {
        if let Some(snapshot) = persist.snapshot.as_ref().filter(|_| steps > 0) {
            let hard_state = persist.batch.hard_state.clone().unwrap_or_default();
            self.log.install_snapshot(snapshot, &hard_state)?;
        }
        if steps > 1 { self.log.append(&persist.batch) } else { Ok(()) }
    }

    /// The process or the power is gone. Says in words what became of the write that was under way.
    pub(crate) fn crash(&mut self, rng: &mut Rng) -> Result<&'static str, LogError> {
        let Some(persist) = self.writing.pop_front() else { return Ok("") };
        self.writing.clear();
        let steps = rng.index(3);
        self.write(&persist, steps)?;
        Ok([", losing its last write", ", tearing its last write", ", its last write being durable"][steps])
    }
}
