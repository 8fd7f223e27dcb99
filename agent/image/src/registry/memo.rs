//! Remembers what was read from a registry by digest, which never changes. Docker Hub counts every GET of a manifest against
//! its pull limit.

use std::collections::VecDeque;

use parking_lot::Mutex;

use crate::Reference;

/// The oldest entry makes room for a further one.
const MAX_ENTRIES: usize = 512;

/// Values by the name and digest of their manifest.
#[derive(Debug, Default)]
pub(crate) struct Memo<T>(Mutex<VecDeque<(Reference, T)>>);

impl<T: Clone> Memo<T> {
    pub(crate) fn get(&self, pinned: &Reference) -> Option<T> {
        self.0.lock().iter().find(|(name, _)| name == pinned).map(|(_, value)| value.clone())
    }

    /// Does nothing for a name without a digest.
    pub(crate) fn put(&self, pinned: &Reference, value: T) {
        if pinned.digest().is_some() {
            let mut entries = self.0.lock();
            entries.truncate(MAX_ENTRIES - 1);
            entries.push_front((pinned.clone(), value));
        }
    }
}
