//! Writes our rules again when somebody else flushes them: a restart of the host's own firewall service empties the
//! whole rule set, and a new rule of it may refuse what containers need. Until then published ports would be closed and
//! containers open to direct routing, so this listens to the kernel's announcements instead of waiting for the next change.

use std::{
    collections::BTreeSet,
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use agent_base::problems;
use futures::FutureExt;
use parking_lot::Mutex;
use rtnetlink::sys::{AsyncSocket, AsyncSocketExt, SocketAddr, TokioSocket, protocols::NETLINK_NETFILTER};

use super::{error::NetworkError, guard, publisher::Publisher};

/// The kernel's group of announcements of changes of the packet filter, as a bit.
const CHANGES: u32 = 1 << (7 - 1);
/// Changes come in bursts; whoever flushes may do so again.
const SETTLE: Duration = Duration::from_millis(100);
/// So many times as long as it took is waited before the next look, and no longer than this.
const SHARE: u32 = 20;
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// No socket's number: nobody known has made the change.
const KERNEL: u32 = 0;
/// After an error, before the next try.
const AGAIN: Duration = Duration::from_secs(1);
/// Between two attempts at rules that were refused.
const RETRY: Duration = Duration::from_secs(10);

/// The listening task; ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Watcher {
    task: tokio::task::JoinHandle<()>,
}

impl Watcher {
    /// Listens in the network namespace of the calling thread.
    pub(super) fn start(publisher: Arc<Mutex<Publisher>>) -> Result<Self, NetworkError> {
        let announcements = listen().map_err(|source| {
            let action = "watch for nftables changes".to_owned();
            NetworkError::Link { action, source }
        })?;
        Ok(Self { task: tokio::spawn(watch(announcements, publisher)) })
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn listen() -> io::Result<TokioSocket> {
    let mut socket = TokioSocket::new(NETLINK_NETFILTER)?;
    socket.socket_mut().bind(&SocketAddr::new(0, CHANGES))?;
    Ok(socket)
}

async fn watch(mut announcements: TokioSocket, publisher: Arc<Mutex<Publisher>>) {
    let mut has_failed = restore(&publisher, BTreeSet::new()).await.is_none();
    loop {
        let mut authors = BTreeSet::from_iter(has_failed.then_some(KERNEL));
        let heard = tokio::select! {
            heard = hear(&announcements, &mut authors) => heard,
            () = tokio::time::sleep(RETRY), if has_failed => Ok(()),
        };
        if let Err(error) = heard.or_else(|error| overflow(error, &mut authors)) {
            tracing::warn!(%error, "cannot watch for nftables changes; retrying");
            tokio::time::sleep(AGAIN).await;
            announcements = listen().unwrap_or(announcements);
            authors.insert(KERNEL);
        }
        // At once: until then containers are open to whoever routes to them.
        let took = restore(&publisher, authors).await;
        has_failed = took.is_none();
        // Some firewalls change all the time, and are large.
        tokio::time::sleep((took.unwrap_or_default() * SHARE).clamp(SETTLE, MAX_PAUSE)).await;
    }
}

/// Who has changed something: waits for the first, and takes what else was announced already.
async fn hear(announcements: &TokioSocket, authors: &mut BTreeSet<u32>) -> io::Result<()> {
    // What was changed does not matter: each is cut to this size.
    let mut buffer = Vec::with_capacity(64);
    announcements.recv(&mut buffer).await?;
    authors.insert(author(&buffer));
    buffer.clear();
    while let Some(result) = announcements.recv(&mut buffer).now_or_never() {
        result?;
        authors.insert(author(&buffer));
        buffer.clear();
    }
    Ok(())
}

/// The number of the socket that a change came by, at the end of the message's header.
fn author(message: &[u8]) -> u32 {
    let number = message.get(12..16).and_then(|number| number.try_into().ok());
    number.map_or(KERNEL, u32::from_ne_bytes)
}

/// Answers how long it took, if all rules are in place.
async fn restore(publisher: &Arc<Mutex<Publisher>>, authors: BTreeSet<u32>) -> Option<Duration> {
    let publisher = Arc::clone(publisher);
    let restore = move || {
        let mut publisher = guard(&publisher);
        let since = Instant::now();
        let is_others = authors.iter().any(|author| !publisher.is_own(*author));
        if is_others {
            let restored = publisher.restore();
            problems::track("nftables", "published ports and networks do not work", &restored);
            restored.ok()?;
        }
        (!publisher.is_blocked).then(|| since.elapsed())
    };
    tokio::task::spawn_blocking(restore).await.unwrap_or_default()
}

/// More announcements than the socket could keep are news as well.
fn overflow(error: io::Error, authors: &mut BTreeSet<u32>) -> io::Result<()> {
    authors.insert(KERNEL);
    let lost = rustix::io::Errno::NOBUFS.raw_os_error();
    if error.raw_os_error() == Some(lost) { Ok(()) } else { Err(error) }
}
