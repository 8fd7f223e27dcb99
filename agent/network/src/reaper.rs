//! Takes networks of containers apart in batches: files of namespaces, host ends, addresses. Deleting one link makes
//! the kernel wait 8 to 30 ms for its readers, with its link lock held, which nobody can make a link without; deleting
//! a group waits once. One task takes whatever is waiting, deletes it as one group and answers those who asked.

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, timeout_at},
};

use super::{addresses::Lease, error::NetworkError, guard, interface, lease::Leases, link::Links, netns};

/// Requests that may wait; more callers than that wait to get in.
const QUEUE: usize = 1024;
/// Containers whose links are deleted at once. The kernel holds its link lock all that time: about 0.4 ms for each, but on
/// some kernels a hundred times as long when the host has thousands of containers.
const MAX_BATCH: usize = 128;
const MIN_BATCH: usize = 4;
/// How long a batch may keep starts and route changes waiting.
const BATCH_TIME: Duration = Duration::from_millis(500);
/// What nobody waits for waits for company: under load the link lock is then held a tenth of the time.
const GATHER: Duration = Duration::from_millis(250);

/// What one container has of the network, or a network of the host.
#[derive(Debug, Default)]
pub(crate) struct Plug {
    /// Interfaces of the host that are there: host ends of pairs, or a bridge.
    pub(super) links: Vec<String>,
    /// The file that keeps its namespace, if that is to go too.
    pub(super) netns: Option<PathBuf>,
    /// The file that says which interfaces it has.
    pub(super) notes: Option<PathBuf>,
    /// Its addresses, which are free when the interfaces are gone.
    pub(super) leases: Vec<Lease>,
}

impl Plug {
    /// Whether nothing of it is on the host.
    pub(super) fn is_gone(&self) -> bool {
        self.links.is_empty() && !self.netns.iter().chain(&self.notes).any(|file| file.exists())
    }
}

struct Request {
    /// None asks only that everything before is done.
    plug: Option<Plug>,
    /// None when nobody waits.
    done: Option<oneshot::Sender<Result<(), Failure>>>,
}

/// A failure told to everyone in the batch.
#[derive(Clone)]
struct Failure(Arc<NetworkError>);

/// Handle to the deleting task, which ends with the last handle.
#[derive(Debug)]
pub(crate) struct Reaper {
    queue: mpsc::Sender<Request>,
}

impl Reaper {
    pub(super) fn start(links: Arc<Links>, leases: Arc<Mutex<Leases>>) -> Self {
        let (queue, requests) = mpsc::channel(QUEUE);
        tokio::spawn(run(Host { links, leases, stuck: Vec::new() }, requests));
        Self { queue }
    }

    /// Takes this apart; returns when nothing of it is left and its address is free.
    pub(super) async fn delete(&self, plug: Plug) -> Result<(), NetworkError> {
        self.ask(Some(plug)).await
    }

    /// Takes this apart soon, together with others. What fails is logged, and swept by the next agent.
    pub(super) async fn retire(&self, plug: Plug) {
        // The task ends only after the last handle.
        let _ = self.queue.send(Request { plug: Some(plug), done: None }).await;
    }

    /// Returns when all that was to be taken apart is.
    pub(super) async fn flush(&self) -> Result<(), NetworkError> {
        self.ask(None).await
    }

    /// Whether requests wait behind the batch that is being deleted.
    pub(super) fn has_backlog(&self) -> bool {
        self.queue.capacity() < QUEUE
    }

    async fn ask(&self, plug: Option<Plug>) -> Result<(), NetworkError> {
        let (done, answer) = oneshot::channel();
        let request = Request { plug, done: Some(done) };
        self.queue.send(request).await.map_err(|_| NetworkError::Stopped)?;
        answer.await.map_err(|_| NetworkError::Stopped)?.map_err(Failure::into_error)
    }
}

impl Failure {
    fn into_error(self) -> NetworkError {
        let code = match &*self.0 {
            NetworkError::Link { source, .. } => source.raw_os_error(),
            _ => None,
        };
        let source = code.map_or_else(|| io::Error::other(self.0), io::Error::from_raw_os_error);
        NetworkError::Link { action: "tear down a container's network".into(), source }
    }
}

struct Host {
    links: Arc<Links>,
    leases: Arc<Mutex<Leases>>,
    /// Addresses of interfaces that could not be deleted: nobody else may have them.
    stuck: Vec<Lease>,
}

async fn run(mut host: Host, mut requests: mpsc::Receiver<Request>) {
    let mut batch = Vec::new();
    let mut limit = MIN_BATCH;
    while let Some(first) = requests.recv().await {
        batch.push(first);
        gather(&mut requests, &mut batch, limit).await;
        let began = Instant::now();
        let results = host.delete(batch.iter_mut().map(|request| request.plug.take()).collect()).await;
        limit = next_limit(batch.len(), began.elapsed());
        for (request, result) in batch.drain(..).zip(results) {
            match request.done {
                // Whoever asked may have gone away; it is gone all the same.
                Some(done) => drop(done.send(result)),
                None => {
                    if let Err(Failure(error)) = result {
                        tracing::warn!(%error, "cannot clean up the network of an exited container");
                    }
                }
            }
        }
    }
}

/// As many as fit into [`BATCH_TIME`] at the pace of the last batch.
fn next_limit(count: usize, took: Duration) -> usize {
    let fitting = count as u128 * BATCH_TIME.as_micros() / took.as_micros().max(1);
    usize::try_from(fitting).unwrap_or(MAX_BATCH).clamp(MIN_BATCH, MAX_BATCH)
}

/// Adds what comes within the time, or at this moment once somebody waits.
async fn gather(requests: &mut mpsc::Receiver<Request>, batch: &mut Vec<Request>, limit: usize) {
    let until = Instant::now() + GATHER;
    while batch.len() < limit {
        if batch.iter().any(|request| request.done.is_some()) {
            // Others that are leaving at this moment may be in the same batch.
            tokio::task::yield_now().await;
            while batch.len() < limit
                && let Ok(request) = requests.try_recv()
            {
                batch.push(request);
            }
            return;
        }
        match timeout_at(until, requests.recv()).await {
            Ok(Some(request)) => batch.push(request),
            Ok(None) | Err(_) => return,
        }
    }
}

impl Host {
    /// One result each, in the order of the requests.
    async fn delete(&mut self, mut plugs: Vec<Option<Plug>>) -> Vec<Result<(), Failure>> {
        let names: Vec<String> = plugs.iter().flatten().flat_map(|plug| plug.links.iter().cloned()).collect();
        let deleted = match names.is_empty() {
            true => Ok(()),
            false => self.links.delete(&names).await.map_err(|error| Failure(Arc::new(error))),
        };
        let held = plugs.iter_mut().flatten().flat_map(|plug| std::mem::take(&mut plug.leases));
        if deleted.is_ok() {
            held.for_each(drop);
            let mut leases = guard(&self.leases);
            names.iter().for_each(|name| leases.release(name));
        } else {
            self.stuck.extend(held);
        }
        let count = plugs.len();
        let remove = |plug: Option<Plug>| {
            let Some(plug) = plug else { return Ok(()) };
            plug.netns.as_deref().map_or(Ok(()), netns::remove)?;
            plug.notes.as_deref().map_or(Ok(()), interface::forget)
        };
        let removed = tokio::task::spawn_blocking(move || plugs.into_iter().map(remove).collect::<Vec<_>>());
        let removed =
            removed.await.unwrap_or_else(|_| (0..count).map(|_| Err(NetworkError::Stopped)).collect());
        let own = |result: Result<(), NetworkError>| result.map_err(|error| Failure(Arc::new(error)));
        removed.into_iter().map(|result| deleted.clone().and(own(result))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_shrink_when_the_kernel_is_slow_and_grow_again() {
        let after = |count, millis| next_limit(count, Duration::from_millis(millis));
        assert_eq!([after(128, 2_000), after(32, 20_000), after(4, 20), after(100, 0)], [32, 4, 100, 128]);
    }
}
