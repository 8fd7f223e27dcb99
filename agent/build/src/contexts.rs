//! Copies of build contexts, kept from one build to the next so that only changed files are transferred.

use std::collections::VecDeque;
use std::sync::Arc;

use buildkit::fsutil::Stat;
use parking_lot::Mutex;

use crate::snapshot::Files;

const MAX_COPIES: usize = 8;

/// The copies on this host, least recently used first.
#[derive(Debug, Default)]
pub(crate) struct ContextCache(Mutex<VecDeque<ContextCopy>>);

#[derive(Debug)]
struct ContextCopy {
    key: String,
    files: Arc<Files>,
    /// The client's file list at the time of the transfer.
    listing: Vec<Stat>,
}

impl ContextCache {
    /// Removes a copy for the caller to update. One that a running build still reads is left alone.
    pub(crate) fn take(&self, key: &str) -> Option<(Files, Vec<Stat>)> {
        let mut copies = self.0.lock();
        let index = copies.iter().rposition(|copy| copy.key == key && Arc::strong_count(&copy.files) == 1)?;
        let copy = copies.remove(index)?;
        Some((Arc::into_inner(copy.files)?, copy.listing))
    }

    /// Adds a copy, evicting the least recently used one if the cache is full.
    pub(crate) fn keep(&self, key: String, files: &Arc<Files>, listing: Vec<Stat>) {
        let mut copies = self.0.lock();
        if copies.len() == MAX_COPIES {
            copies.pop_front();
        }
        copies.push_back(ContextCopy { key, files: Arc::clone(files), listing });
    }

    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }
}
