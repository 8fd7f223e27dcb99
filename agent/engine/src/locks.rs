//! Locks that are found by name, and exist only while somebody holds or awaits them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};

#[derive(Debug, Default)]
pub(crate) struct Locks(Mutex<BTreeMap<String, Weak<RwLock<()>>>>);

impl Locks {
    pub(crate) async fn lock(&self, name: &str) -> OwnedRwLockWriteGuard<()> {
        self.find(name).write_owned().await
    }

    pub(crate) async fn lock_shared(&self, name: &str) -> OwnedRwLockReadGuard<()> {
        self.find(name).read_owned().await
    }

    fn find(&self, name: &str) -> Arc<RwLock<()>> {
        let mut all = self.0.lock();
        all.retain(|_, lock| lock.strong_count() > 0);
        let lock = all.get(name).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(name.to_owned(), Arc::downgrade(&lock));
        lock
    }
}
