//! Questions that others answer: whom to ask, for how long, and how many at once. What goes there and back is what the
//! client and the server wrote, with another number: EDNS, DNSSEC and record types that we never heard of pass.

use std::{
    collections::HashMap,
    io,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::{
    PORT,
    answer::{Forwarded, failure},
    directory::{Directory, Servers},
    exchange::{Answer, ask},
    resolvers::{MAX_NAMESERVERS, Resolvers},
    search,
};

/// A server that is silent for so long is no longer waited for alone.
const TIMEOUT: Duration = Duration::from_millis(1500);
/// The C library asks again after 5 seconds; by then it has heard of the failure.
const TOTAL_TIMEOUT: Duration = Duration::from_millis(4500);
/// Questions under way, each with a socket.
const ALL: usize = 1024;
/// The part of them that one container can have.
const EACH: usize = 256;

/// Asks others on behalf of containers.
#[derive(Debug)]
pub(super) struct Forwarder {
    directory: Directory,
    resolvers: Mutex<Resolvers>,
    /// Questions under way, by who asked.
    load: Mutex<HashMap<IpAddr, usize>>,
    /// The host's server that answered last: one that is dead costs its time-out once, not each time.
    first: AtomicUsize,
}

/// A place among the questions under way.
#[derive(Debug)]
pub(super) struct Place {
    forwarder: Arc<Forwarder>,
    source: IpAddr,
}

impl Forwarder {
    pub(super) fn new(directory: Directory, resolv_conf: PathBuf) -> Self {
        let resolvers = Mutex::new(Resolvers::new(resolv_conf));
        Self { directory, resolvers, load: Mutex::default(), first: AtomicUsize::new(0) }
    }

    /// A place for a question of `source`, unless there are too many.
    pub(super) fn admit(self: &Arc<Self>, source: IpAddr) -> Option<Place> {
        let mut load = self.load.lock();
        let all: usize = load.values().sum();
        let own = load.get(&source).copied().unwrap_or_default();
        if all >= ALL || own >= EACH {
            return None;
        }
        load.insert(source, own + 1);
        Some(Place { forwarder: Arc::clone(self), source })
    }

    /// The servers in the order in which they are to be asked, never ourselves.
    fn order(&self, servers: &Servers) -> Vec<SocketAddr> {
        let mut order: Vec<SocketAddr> = match servers {
            Servers::Nobody => return Vec::new(),
            Servers::Host => self.resolvers.lock().now().to_vec(),
            Servers::These(list) => list.iter().map(|address| SocketAddr::new(*address, PORT)).collect(),
        };
        order.truncate(MAX_NAMESERVERS);
        order.retain(|server| !self.directory.is_gateway(server.ip()));
        if *servers == Servers::Host && !order.is_empty() {
            let first = self.first.load(Ordering::Relaxed) % order.len();
            order.rotate_left(first);
        }
        order
    }
}

impl Place {
    /// The answer for the client: the first that a server has, or that none had one. A name of one word is looked for in the
    /// client's domains first: the C libraries differ in when they do that themselves, and some never would.
    pub(super) async fn resolve(self, packet: &[u8], asked: &Forwarded) -> Vec<u8> {
        let work = async {
            for domain in self.domains(asked).iter() {
                let Some((question, within)) = search::question(asked, domain) else { continue };
                let answer = self.ask(&question, &within).await;
                if let Some(found) = answer.and_then(|answer| search::answer(asked, &within, &answer)) {
                    return Some(found);
                }
            }
            self.ask(packet, asked).await
        };
        timeout(TOTAL_TIMEOUT, work).await.ok().flatten().unwrap_or_else(|| failure(asked))
    }

    /// Where else the name is to be looked for.
    fn domains(&self, asked: &Forwarded) -> Arc<[String]> {
        if !search::is_for(&asked.query) {
            return [].into();
        }
        let own = self.forwarder.directory.search(self.source);
        own.unwrap_or_else(|| self.forwarder.resolvers.lock().search())
    }

    async fn ask(&self, packet: &[u8], asked: &Forwarded) -> Option<Vec<u8>> {
        let order = self.forwarder.order(&asked.servers);
        let (turn, answer) = first_answer(&order, packet, asked).await?;
        if turn > 0 && asked.servers == Servers::Host {
            self.forwarder.first.fetch_add(turn, Ordering::Relaxed);
        }
        Some(answer.bytes)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut load = self.forwarder.load.lock();
        if let Some(own) = load.get_mut(&self.source) {
            *own -= 1;
            if *own == 0 {
                load.remove(&self.source);
            }
        }
    }
}

/// Asks one server after the other, the next as soon as one fails or is silent for long; those asked before may still
/// answer. Silent ones are asked again, for a packet may be lost. Says whose turn the answer came from.
async fn first_answer(order: &[SocketAddr], packet: &[u8], asked: &Forwarded) -> Option<(usize, Answer)> {
    let mut under_way = FuturesUnordered::new();
    let mut failed = None;
    for (turn, place) in (0..order.len()).cycle().take(MAX_NAMESERVERS).enumerate() {
        if turn >= order.len() && failed.is_some() {
            break;
        }
        under_way.push(async move { (place, ask(order[place], packet, asked).await) });
        if let Ok(Some((place, answer))) = timeout(TIMEOUT, under_way.next()).await {
            match judge(order, place, answer) {
                Some((place, answer)) if !answer.is_failure => return Some((place, answer)),
                other => failed = failed.or(other),
            }
        }
    }
    while let Some((place, answer)) = under_way.next().await {
        match judge(order, place, answer) {
            Some((place, answer)) if !answer.is_failure => return Some((place, answer)),
            other => failed = failed.or(other),
        }
    }
    failed
}

fn judge(order: &[SocketAddr], place: usize, answer: io::Result<Answer>) -> Option<(usize, Answer)> {
    let note = |error: &io::Error| tracing::debug!(server = %order[place], %error, "an upstream DNS server does not answer");
    answer.inspect_err(note).ok().map(|answer| (place, answer))
}
