//! Published ports on `[::1]`, where many programs look first for `localhost`. The kernel does not translate one version of IP to
//! the other, and on hosts whose bridges give packets to the packet filter it drops answers to `::1`; so connections of this host to this
//! address are carried on here, by tasks of the agent. Everything else goes by the packet filter and never comes here.

use std::{
    net::{IpAddr, SocketAddr},
    os::fd::OwnedFd,
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use rustix::net::{Shutdown, shutdown};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    task::{AbortHandle, JoinSet},
    time::{sleep, timeout},
};

use super::{guard, port::Targets};

/// Connections at once, of all ports; others wait.
static PLACES: Semaphore = Semaphore::const_new(1024);
/// A container that does not answer is on this host, or on a node near by.
const TIMEOUT: Duration = Duration::from_secs(5);

/// One port.
#[derive(Debug)]
pub(super) struct Relay {
    /// Until it is served.
    waiting: Option<OwnedFd>,
    /// Afterwards, shared with the task.
    listener: Option<Arc<TcpListener>>,
    /// Which of the ports in a row it is.
    offset: u16,
    targets: Arc<Mutex<Vec<SocketAddr>>>,
    task: Option<AbortHandle>,
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.iter().for_each(AbortHandle::abort);
        // The task lets go of it a moment later, and the port may be wanted again at once.
        if let Some(Err(error)) = self.listener.as_ref().map(|listener| shutdown(listener, Shutdown::Both)) {
            tracing::debug!(%error, "cannot shut down a listener on [::1]; its port is released shortly");
        }
    }
}

impl Relay {
    pub(super) fn new(listener: OwnedFd, offset: u16) -> Self {
        Self { waiting: Some(listener), listener: None, offset, targets: Arc::default(), task: None }
    }

    /// Leads new connections to these from now on.
    pub(super) fn lead(&mut self, targets: &Targets) {
        let at =
            |(address, port): &(IpAddr, u16)| SocketAddr::new(*address, port.saturating_add(self.offset));
        *guard(&self.targets) = targets.iter().map(at).collect();
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let Some(waiting) = self.waiting.take() else { return };
        match TcpListener::from_std(waiting.into()) {
            Ok(listener) => {
                let listener = Arc::new(listener);
                let work = serve(Arc::clone(&listener), Arc::clone(&self.targets));
                (self.listener, self.task) = (Some(listener), Some(runtime.spawn(work).abort_handle()));
            }
            Err(error) => tracing::warn!(%error, "cannot serve a published port on [::1]"),
        }
    }
}

/// Until it is ended, and all its connections with it.
async fn serve(listener: Arc<TcpListener>, targets: Arc<Mutex<Vec<SocketAddr>>>) {
    let mut connections = JoinSet::new();
    loop {
        let client = match listener.accept().await {
            Ok((client, _)) => client,
            Err(error) => {
                // No descriptors left, for example: they come back as others end.
                tracing::debug!(%error, "cannot accept a client on [::1]");
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let Ok(place) = PLACES.acquire().await else { return };
        while connections.try_join_next().is_some() {}
        let next = {
            let mut targets = guard(&targets);
            let next = targets.first().copied();
            if !targets.is_empty() {
                targets.rotate_left(1);
            }
            next
        };
        connections.spawn(async move {
            // However it ends, both sides see it by themselves.
            let _ = carry(client, next).await;
            drop(place);
        });
    }
}

async fn carry(mut client: TcpStream, target: Option<SocketAddr>) -> std::io::Result<()> {
    // Without an answer it is as if nobody had listened.
    let Some(target) = target else { return client.set_zero_linger() };
    let Ok(Ok(mut target)) = timeout(TIMEOUT, TcpStream::connect(target)).await else {
        return client.set_zero_linger();
    };
    client.set_nodelay(true)?;
    target.set_nodelay(true)?;
    copy_bidirectional(&mut client, &mut target).await.map(drop)
}
