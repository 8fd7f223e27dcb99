//! Work that is done once per key, however many wait for it.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio_util::task::AbortOnDropHandle;

use crate::error::Result;

#[derive(Debug)]
pub(super) struct Memo<K, V>(Mutex<HashMap<K, Arc<OnceCell<Result<V>>>>>);

impl<K, V> Default for Memo<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Eq + Hash, V: Clone + Send + Sync + 'static> Memo<K, V> {
    /// The work runs as a task of its own, so a long chain of steps needs no deep stack. It ends when its caller is dropped.
    pub(super) fn get(
        &self,
        key: K,
        work: impl Future<Output = Result<V>> + Send + 'static,
    ) -> BoxFuture<'static, Result<V>> {
        let cell = Arc::clone(self.0.lock().entry(key).or_default());
        let work: BoxFuture<'static, _> = Box::pin(work);
        Box::pin(async move {
            cell.get_or_init(|| async { AbortOnDropHandle::new(tokio::spawn(work)).await? }).await.clone()
        })
    }
}
