//! Networks of stopped tasks, switched off and waiting until the host has time to delete them.
//!
//! To delete an interface, recent kernels search the `/sys` of every container, and no other interface can be made meanwhile.
//! Switching it off is quick, and takes its routes and addresses out of use just as well. Nothing parked is used again.
//!
//! Only a descriptor of this process holds a parked namespace, so after a crash the kernel deletes it with its interfaces.

use std::collections::VecDeque;
use std::fs::File;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rtnetlink::LinkUnspec;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rustix::process::{Resource, getrlimit};
use tokio::sync::watch;

use super::reaper::Plug;
use super::route_socket::{RouteSocket, Step};
use super::{Inner, Network, NetworkError, interface, memory, netns};

/// The most parked networks. Each takes a file descriptor.
const MAX_PARKED: u64 = 1024;
/// The host is idle when no container has got or lost a network for this long.
const IDLE: Duration = Duration::from_secs(2);
/// On a host that is never idle, they are deleted at this age.
const MAX_AGE: Duration = Duration::from_secs(120);
/// How many are deleted at once. A container that starts meanwhile waits for them.
const BATCH: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct Parked {
    /// The oldest first.
    queue: Mutex<VecDeque<ParkedNetwork>>,
    last_activity: Mutex<Option<Instant>>,
    added: watch::Sender<()>,
}

#[derive(Debug)]
struct ParkedNetwork {
    _namespace: File,
    links: Vec<String>,
    since: Instant,
}

impl Parked {
    /// Notes that the host is not idle.
    pub(super) fn postpone(&self) {
        *self.last_activity.lock() = Some(Instant::now());
    }

    fn has_room(&self) -> bool {
        let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        (self.queue.lock().len() as u64) < MAX_PARKED.min(descriptors / 8) && !memory::is_low()
    }

    fn is_due(&self) -> bool {
        let Some(age) = self.queue.lock().front().map(|oldest| oldest.since.elapsed()) else { return false };
        self.last_activity.lock().is_none_or(|at| at.elapsed() >= IDLE) || age >= MAX_AGE || memory::is_low()
    }
}

impl Network {
    /// As [`Network::detach_with`] for a container that is only on overlay networks, but parks its interfaces if it can.
    pub(super) async fn park_with(&self, id: &str, mut rest: Plug) -> Result<(), NetworkError> {
        if self.inner.config.pool.size > 0 && self.inner.parked.has_room() {
            let network = self.clone();
            let id = id.to_owned();
            let _busy = self.lock(&id).lock_owned().await;
            let parking = tokio::task::spawn_blocking(move || {
                if let Err(error) = network.park(&id, &mut rest) {
                    tracing::debug!(container = id, %error, "cannot park a network; deleting it now");
                }
                rest
            });
            rest = parking.await.map_err(|_| NetworkError::Stopped)?;
        }
        self.detach_with(id, rest).await
    }

    /// Leaves in `plug` what is still to be deleted. Blocking.
    fn park(&self, id: &str, plug: &mut Plug) -> Result<(), NetworkError> {
        let path = self.netns_path(id);
        let namespace = netns::open(&path)?;
        let socket = RouteSocket::open()?;
        for name in &mut plug.links {
            let index = socket.index(name)?;
            // The container may be started again, and then needs its name.
            let parked = interface::parked_end(index);
            let link = || LinkUnspec::new_with_index(index);
            let changes = [link().down().build(), link().name(parked.clone()).build()];
            let step =
                |change| Step("switch off a container's interface", RouteNetlinkMessage::SetLink(change));
            socket.tell(changes.map(step).into())?;
            *name = parked;
        }
        netns::remove(&path)?;
        let links = std::mem::take(&mut plug.links);
        let parked = &self.inner.parked;
        parked.postpone();
        parked.queue.lock().push_back(ParkedNetwork { _namespace: namespace, links, since: Instant::now() });
        parked.added.send_replace(());
        plug.notes.as_deref().map_or(Ok(()), interface::forget)
    }

    /// Deletes the oldest few. Returns false if there was none.
    pub(super) async fn delete_parked(&self) -> Result<bool, NetworkError> {
        let next = || self.inner.parked.queue.lock().pop_front();
        let batch: Vec<ParkedNetwork> = std::iter::from_fn(next).take(BATCH).collect();
        if batch.is_empty() {
            return Ok(false);
        }
        let links = batch.iter().flat_map(|parked| parked.links.clone()).collect();
        self.inner.reaper.delete(Plug { links, ..Plug::default() }).await?;
        Ok(true)
    }
}

/// Runs for as long as the network is open, and does not wake up while nothing is parked.
pub(crate) async fn delete_when_idle(network: Weak<Inner>) {
    let is_due = |inner: &Arc<Inner>| inner.parked.is_due();
    let Some(mut added) = network.upgrade().map(|inner| inner.parked.added.subscribe()) else { return };
    loop {
        while let Some(inner) = network.upgrade().filter(is_due) {
            if let Err(error) = (Network { inner }).delete_parked().await {
                tracing::warn!(%error, "cannot delete the interfaces of stopped tasks");
            }
        }
        let is_empty = network.upgrade().is_none_or(|inner| inner.parked.queue.lock().is_empty());
        if is_empty && added.changed().await.is_err() {
            return;
        }
        tokio::time::sleep(IDLE).await;
    }
}
