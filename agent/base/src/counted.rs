//! A value behind a lock that counts its changes, so that what was made of it can be kept until there is one.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};

/// A value that others may have changed when its number is another one.
#[derive(Debug, Default)]
pub struct Counted<T> {
    value: Mutex<T>,
    changes: AtomicU64,
}

/// Access to the value; each use of it for writing counts as a change.
#[derive(Debug)]
pub struct Guard<'a, T> {
    value: MutexGuard<'a, T>,
    changes: &'a AtomicU64,
}

impl<T> Counted<T> {
    /// Without any change so far.
    pub fn new(value: T) -> Self {
        Self { value: Mutex::new(value), changes: AtomicU64::default() }
    }

    /// What it guards is valid between any two statements, so a panic of another thread does not matter.
    pub fn lock(&self) -> Guard<'_, T> {
        let value = self.value.lock();
        Guard { value, changes: &self.changes }
    }

    /// To be asked for before the value is read: a change that comes between the two then counts as a later one.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }
}

impl<T> Deref for Guard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for Guard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        self.changes.fetch_add(1, Ordering::AcqRel);
        &mut self.value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writing_counts_and_reading_does_not() {
        let names = Counted::new(vec!["a"]);
        let before = names.changes();
        assert_eq!(names.lock().len(), 1);
        assert_eq!(names.changes(), before);
        names.lock().push("b");
        assert_ne!(names.changes(), before);
    }
}
