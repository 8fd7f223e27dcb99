//! How many of something are in progress, across all workers.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Clones share the count.
#[derive(Clone, Default)]
pub(crate) struct Counter(Arc<AtomicUsize>);

/// Counts as one until it is dropped.
pub(crate) struct Counted(Arc<AtomicUsize>);

impl Counter {
    pub(crate) fn get(&self) -> usize {
        self.0.load(Relaxed)
    }

    /// `None` if there are `max` already.
    pub(crate) fn add(&self, max: usize) -> Option<Counted> {
        let before = self.0.fetch_add(1, Relaxed);
        // If it is one too many, dropping it takes it off again.
        let counted = Counted(self.0.clone());
        (before < max).then_some(counted)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}
