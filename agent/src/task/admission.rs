//! Admits work on tasks as fast as the host finishes it, so that a burst leaves threads and processors for everything else.
//!
//! The tasks of one message from the controller share half of the slots. So a task that is assigned during a burst, such
//! as one that a request waits for, does not queue behind all of it.

use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

use agent_task::machine::Action;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// Work that takes longer waits for something other than the host, such as a grace period or a file server, and gives
/// up its slot.
const SLOT_TIMEOUT: Duration = Duration::from_secs(3);
/// The kernel serialises much of a start, so more cores do not call for more slots.
const MAX_CORES: usize = 8;

/// How much of each kind of work may be under way.
#[derive(Debug)]
struct Slots {
    prepare: Semaphore,
    start: Semaphore,
    stop: Semaphore,
    remove: Semaphore,
}

impl Slots {
    fn new(cores: usize, shares: usize) -> Arc<Self> {
        Arc::new(Self {
            prepare: Semaphore::new(shares * 8),
            start: Semaphore::new(shares * 2 * cores),
            // Most of a stop is spent waiting for connections to drain.
            stop: Semaphore::new(shares * 64),
            // The kernel deletes many interfaces as fast as one.
            remove: Semaphore::new(shares * 16),
        })
    }

    fn of(&self, action: &Action) -> Option<&Semaphore> {
        match action {
            Action::Prepare => Some(&self.prepare),
            Action::Start => Some(&self.start),
            Action::Stop => Some(&self.stop),
            Action::Remove => Some(&self.remove),
            Action::WaitUntil(_) | Action::Advance(_) | Action::Forget | Action::Wait => None,
        }
    }
}

/// The queue of one batch of tasks. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Admission {
    cores: usize,
    host: Arc<Slots>,
    batch: Arc<Slots>,
}

impl Admission {
    pub(super) fn new() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get).min(MAX_CORES);
        Self { cores, host: Slots::new(cores, 2), batch: Slots::new(cores, 1) }
    }

    /// A queue for another batch on the same host.
    pub(super) fn next_batch(&self) -> Self {
        Self { batch: Slots::new(self.cores, 1), ..self.clone() }
    }

    /// Runs `work` once there is a slot for it; `None` if `cancel` fires before that.
    pub(super) async fn run<F: Future>(
        &self,
        action: &Action,
        cancel: &CancellationToken,
        work: impl FnOnce() -> F,
    ) -> Option<F::Output> {
        let queues = self.batch.of(action).zip(self.host.of(action));
        let Some((batch, host)) = queues else { return Some(Box::pin(work()).await) };
        let slots =
            cancel.run_until_cancelled(async { [batch.acquire().await, host.acquire().await] }).await?;
        // Boxed, so that queued work takes little memory.
        let mut work = Box::pin(work());
        // A pull is slow because it uses the host.
        if *action != Action::Prepare {
            match tokio::time::timeout(SLOT_TIMEOUT, &mut work).await {
                Ok(done) => return Some(done),
                Err(_) => drop(slots),
            }
        }
        Some(work.await)
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::FutureExt as _;

    use super::*;

    /// Queues work that never ends, and counts how much of it has begun.
    fn burst(admission: &Admission, action: &'static Action, count: usize) -> Arc<AtomicUsize> {
        let begun = Arc::new(AtomicUsize::new(0));
        for _ in 0..count {
            let admission = admission.clone();
            let begun = Arc::clone(&begun);
            tokio::spawn(async move {
                let work = || {
                    begun.fetch_add(1, Ordering::Relaxed);
                    pending::<()>()
                };
                admission.run(action, &CancellationToken::new(), work).await
            });
        }
        begun
    }

    #[tokio::test]
    async fn a_later_batch_passes_a_burst_and_queued_work_can_be_cancelled() {
        let admission = Admission::new();
        let begun = burst(&admission, &Action::Prepare, 1000);
        tokio::spawn(async {}).await.unwrap();
        assert_eq!(begun.load(Ordering::Relaxed), 8);
        let cancel = CancellationToken::new();
        assert_eq!(admission.next_batch().run(&Action::Prepare, &cancel, || async {}).await, Some(()));

        let mut queued = Box::pin(admission.run(&Action::Prepare, &cancel, || async {}));
        assert_eq!(queued.as_mut().now_or_never(), None);
        cancel.cancel();
        assert_eq!(queued.await, None);
    }

    #[tokio::test]
    async fn starts_that_hang_do_not_hold_up_others_for_ever() {
        let admission = Admission::new();
        burst(&admission, &Action::Start, 2 * admission.cores);
        tokio::spawn(async {}).await.unwrap();
        assert_eq!(admission.run(&Action::Start, &CancellationToken::new(), || async {}).await, Some(()));
    }
}
