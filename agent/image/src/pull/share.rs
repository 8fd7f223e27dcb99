//! Work that several ask for at the same time is done once, and all of them see how far it is.
//!
//! The first to ask does it in its own future. Who comes meanwhile waits, hears what the first one reports, and takes a
//! success as its own; if the first fails or is dropped, the next in line starts anew. So nobody's work depends on a task
//! that nobody owns.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::watch;

/// What was last achieved under a key, and when; and how far the work is that is under way.
#[derive(Debug)]
struct Slot<T, P> {
    last: tokio::sync::Mutex<Option<(Instant, T)>>,
    standing: watch::Sender<P>,
}

/// Shares work by key. `P` says how far it is: all of it at a time, since who listens may miss some.
#[derive(Debug)]
pub(crate) struct Shared<T, P> {
    slots: Mutex<HashMap<String, Weak<Slot<T, P>>>>,
}

impl<T, P> Default for Shared<T, P> {
    fn default() -> Self {
        Self { slots: Mutex::default() }
    }
}

impl<T: Clone, P: Default> Shared<T, P> {
    /// Does `work`, which reports how far it is, or takes the result of the same work if that ended while this call
    /// waited for it. `hear` is told how far others are meanwhile.
    pub(crate) async fn run<E, F: Future<Output = Result<T, E>>>(
        &self,
        key: &str,
        hear: impl Fn(&P),
        work: impl FnOnce(watch::Sender<P>) -> F,
    ) -> Result<T, E> {
        let arrived = Instant::now();
        let slot = self.slot(key);
        let mut last = match slot.last.try_lock() {
            Ok(last) => last,
            Err(_) => slot.wait(hear).await,
        };
        if let Some((_, result)) = last.as_ref().filter(|(ended, _)| *ended >= arrived) {
            return Ok(result.clone());
        }
        slot.standing.send_replace(P::default());
        let result = work(slot.standing.clone()).await?;
        *last = Some((Instant::now(), result.clone()));
        Ok(result)
    }

    fn slot(&self, key: &str) -> Arc<Slot<T, P>> {
        // Nothing panics while the map is locked, and a map of weak references cannot be half-changed.
        let mut slots = self.slots.lock();
        if let Some(slot) = slots.get(key).and_then(Weak::upgrade) {
            return slot;
        }
        slots.retain(|_, slot| slot.strong_count() > 0);
        let slot = Arc::new(Slot { last: tokio::sync::Mutex::new(None), standing: watch::Sender::default() });
        slots.insert(key.to_owned(), Arc::downgrade(&slot));
        slot
    }
}

impl<T, P> Slot<T, P> {
    /// Waits until nobody works on it any more.
    async fn wait(&self, hear: impl Fn(&P)) -> tokio::sync::MutexGuard<'_, Option<(Instant, T)>> {
        let mut standing = self.standing.subscribe();
        standing.mark_changed();
        let ended = self.last.lock();
        tokio::pin!(ended);
        loop {
            tokio::select! {
                biased;
                last = &mut ended => {
                    if standing.has_changed().unwrap_or(false) {
                        hear(&standing.borrow_and_update());
                    }
                    return last;
                }
                // The slot has a sender, so this never fails.
                _ = standing.changed() => hear(&standing.borrow_and_update()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use super::*;

    async fn slow(count: &AtomicUsize, outcome: Result<usize, ()>) -> Result<usize, ()> {
        count.fetch_add(1, Ordering::SeqCst);
        tokio::time::sleep(Duration::from_millis(20)).await;
        outcome
    }

    #[tokio::test(start_paused = true)]
    async fn work_is_done_once_for_all_who_ask_meanwhile_and_again_for_who_asks_later() {
        let shared = Shared::<usize, ()>::default();
        let count = AtomicUsize::new(0);
        let asks = (0..10).map(|_| shared.run("key", |()| {}, |_| slow(&count, Ok(7))));
        assert_eq!(futures::future::join_all(asks).await, vec![Ok(7); 10]);
        assert_eq!(count.load(Ordering::SeqCst), 1);
        shared.run("key", |()| {}, |_| slow(&count, Ok(7))).await.unwrap();
        assert_eq!(count.load(Ordering::SeqCst), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_failure_or_a_drop_the_next_in_line_starts_anew() {
        let shared = Shared::<usize, ()>::default();
        let count = AtomicUsize::new(0);
        let count = &count;
        let run = |outcome| shared.run("key", |()| {}, move |_| slow(count, outcome));
        let endless = shared.run(
            "key",
            |()| {},
            |_| async {
                count.fetch_add(1, Ordering::SeqCst);
                std::future::pending::<Result<usize, ()>>().await
            },
        );
        let dropped = tokio::time::timeout(Duration::from_millis(5), endless);
        let (dropped, failed, worked) = tokio::join!(dropped, run(Err(())), run(Ok(3)));
        assert!(dropped.is_err());
        assert_eq!((failed, worked, count.load(Ordering::SeqCst)), (Err(()), Ok(3), 3));
    }

    #[tokio::test(start_paused = true)]
    async fn who_joins_hears_how_far_it_is_from_where_it_is() {
        let shared = Shared::<(), u32>::default();
        let heard = &tokio::sync::watch::Sender::new(Vec::new());
        let nobody = |_: &u32| panic!("the first one works");
        let first = shared.run("key", nobody, |standing| async move {
            standing.send_replace(1);
            for step in 2..=3 {
                standing.send_replace(step);
                heard.subscribe().wait_for(|steps| steps.contains(&step)).await.unwrap();
            }
            Ok::<(), ()>(())
        });
        let hear = |step: &u32| heard.send_modify(|steps| steps.push(*step));
        let second = shared.run("key", hear, |_| async { Err(()) });
        assert_eq!(tokio::join!(first, second), (Ok(()), Ok(())));
        assert_eq!(*heard.borrow(), [2, 3]);
    }
}
