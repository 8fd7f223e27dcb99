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

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;
    use crate::error::Error;

    #[tokio::test]
    async fn work_runs_once_for_each_key() {
        let memo = Memo::default();
        let first = memo.get("a", async { Ok(1) });
        let second = memo.get("a", async { Ok(2) });
        let other = memo.get("b", async { Ok(3) });
        assert_eq!(futures::future::try_join3(first, second, other).await.unwrap(), (1, 1, 3));
    }

    #[tokio::test]
    async fn a_failure_is_remembered() {
        let memo = Memo::default();
        memo.get("a", async { Err(Error::StepFailed { command: "false".into(), code: 1 }) })
            .await
            .unwrap_err();
        assert!(matches!(memo.get("a", async { Ok(()) }).await, Err(Error::StepFailed { code: 1, .. })));
    }

    #[tokio::test]
    async fn a_dropped_caller_cancels_its_work_and_the_next_caller_starts_again() {
        let memo = Memo::default();
        let (running, stopped) = oneshot::channel::<()>();
        let abandoned = memo.get("a", async move {
            let _running = running;
            std::future::pending().await
        });
        assert!(abandoned.now_or_never().is_none());
        stopped.await.unwrap_err();
        assert_eq!(memo.get("a", async { Ok(2) }).await.unwrap(), 2);
    }
}
