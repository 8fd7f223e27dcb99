//! Admits work on tasks as fast as the host finishes it, so that a burst leaves threads and processors for everything else.
//!
//! Half of the slots go to the work that has waited longest. Of the others, the tasks of one message from the controller
//! get at most half. So a task that is assigned during a burst, such as one that a request waits for, does not queue behind
//! all of it, and many such tasks do not starve the burst.

use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

use agent_task::machine::Action;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

/// Work that takes longer waits for something other than the host, such as a file server, and gives up its slot.
const SLOT_TIMEOUT: Duration = Duration::from_secs(3);
/// Many programs ignore their stop signal, and idle through the grace period.
const STOP_SLOT_TIMEOUT: Duration = Duration::from_millis(500);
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
            prepare: Semaphore::new(shares * 4),
            start: Semaphore::new(shares * cores),
            // The kernel deletes many interfaces as fast as one.
            stop: Semaphore::new(shares * 8),
            remove: Semaphore::new(shares * 8),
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
pub(crate) struct Admission {
    cores: usize,
    /// Slots that are given in order of arrival.
    in_order: Arc<Slots>,
    /// Slots for work that also has one of its batch.
    shared: Arc<Slots>,
    batch: Arc<Slots>,
}

impl Admission {
    pub(super) fn new() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get).min(MAX_CORES);
        Self {
            cores,
            in_order: Slots::new(cores, 2),
            shared: Slots::new(cores, 2),
            batch: Slots::new(cores, 1),
        }
    }

    /// A queue for another batch on the same host.
    pub(super) fn next_batch(&self) -> Self {
        Self { batch: Slots::new(self.cores, 1), ..self.clone() }
    }

    /// Runs `work` once there is a slot for it; `None` if `cancel` fires before that. While the host `is_congested`, slow
    /// work keeps its slot.
    pub(super) async fn run<F: Future>(
        &self,
        action: &Action,
        cancel: &CancellationToken,
        is_congested: impl Fn() -> bool,
        work: impl FnOnce() -> F,
    ) -> Option<F::Output> {
        let slot = cancel.run_until_cancelled(self.acquire(action)).await?;
        // Boxed, so that queued work takes little memory.
        let mut work = Box::pin(work());
        let timeout = match action {
            Action::Stop => STOP_SLOT_TIMEOUT,
            Action::Start | Action::Remove => SLOT_TIMEOUT,
            // A pull is slow because it uses the host.
            _ => return Some(work.await),
        };
        loop {
            if let Ok(done) = tokio::time::timeout(timeout, &mut work).await {
                return Some(done);
            }
            if !is_congested() {
                drop(slot);
                return Some(work.await);
            }
        }
    }

    /// `None` for an action that needs no slot.
    async fn acquire(&self, action: &Action) -> Option<Vec<SemaphorePermit<'_>>> {
        let in_order = self.in_order.of(action)?;
        let shared = self.shared.of(action)?;
        let batch = self.batch.of(action)?;
        let overtake = async { Some(vec![batch.acquire().await.ok()?, shared.acquire().await.ok()?]) };
        tokio::select! {
            biased;
            permit = in_order.acquire() => Some(vec![permit.ok()?]),
            permits = overtake => permits,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::sync::{mpsc, oneshot};

    use super::*;

    /// Work that has begun. It ends when this is dropped.
    type Begun = oneshot::Sender<()>;

    async fn burst(
        admission: &Admission,
        action: &'static Action,
        count: usize,
        is_congested: bool,
    ) -> mpsc::UnboundedReceiver<Begun> {
        let (announce, begun) = mpsc::unbounded_channel();
        for _ in 0..count {
            let admission = admission.clone();
            let announce = announce.clone();
            tokio::spawn(async move {
                let work = || {
                    let (end, ended) = oneshot::channel();
                    drop(announce.send(end));
                    ended
                };
                admission.run(action, &CancellationToken::new(), || is_congested, work).await
            });
        }
        settle().await;
        begun
    }

    async fn settle() {
        tokio::spawn(async {}).await.unwrap();
    }

    #[tokio::test]
    async fn a_later_batch_passes_a_burst_and_queued_work_can_be_cancelled() {
        let admission = Admission::new();
        let begun = burst(&admission, &Action::Prepare, 1000, false).await;
        assert_eq!(begun.len(), 12);
        let cancel = CancellationToken::new();
        assert_eq!(
            admission.next_batch().run(&Action::Prepare, &cancel, || false, || async {}).await,
            Some(())
        );

        let mut queued = Box::pin(admission.run(&Action::Prepare, &cancel, || false, || async {}));
        assert_eq!(queued.as_mut().now_or_never(), None);
        cancel.cancel();
        assert_eq!(queued.await, None);
    }

    #[tokio::test]
    async fn many_later_batches_leave_half_of_the_slots_to_a_burst() {
        let admission = Admission::new();
        let mut begun = burst(&admission, &Action::Prepare, 100, false).await;
        let mut later = Vec::new();
        for _ in 0..100 {
            later.push(burst(&admission.next_batch(), &Action::Prepare, 1, false).await);
        }
        for _ in 0..50 {
            drop(begun.try_recv().unwrap());
            settle().await;
        }
        settle().await;
        assert_eq!(begun.len(), 8);
    }

    #[tokio::test]
    async fn slow_work_gives_up_its_slot_unless_the_host_is_congested() {
        let admission = Admission::new();
        let congested = burst(&admission, &Action::Stop, 100, true).await;
        let _hanging = burst(&admission, &Action::Start, 3 * admission.cores, false).await;
        assert_eq!(
            admission.run(&Action::Start, &CancellationToken::new(), || false, || async {}).await,
            Some(())
        );
        assert_eq!(congested.len(), 24);
    }
}
