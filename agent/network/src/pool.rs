//! Networks made before anybody asks for them: namespace, pair and address of containers that do not exist yet. Each
//! is made under the id that the next container will have, so that everything on the host is named after its
//! container from the start, and a crash leaves nothing that the sweep of the next start does not know.
//!
//! It fills once a container has wanted a network, and is given up when none has for a while or memory is low: a host that
//! starts nothing keeps nothing. No network is used twice. What was lent to a container that is not started soon is taken back; its start makes
//! another one.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    os::fd::OwnedFd,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use agent_runtime::process::UnmappedUsers;
use parking_lot::Mutex;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};
use tokio::sync::Notify;

use super::{Inner, Network, NetworkError, guard, memory};

/// After so long without a request nothing is kept.
const IDLE: Duration = Duration::from_secs(30);
/// A container that was made and is not started keeps its network for so long.
const LENT: Duration = Duration::from_secs(10);
/// How often is looked whether either is over.
const LOOK: Duration = Duration::from_secs(2);
/// After a failure, before the next try.
const PAUSE: Duration = Duration::from_secs(1);
/// While half of the stock is left, refilling waits this long after a request, so that it does not slow that container's start.
const HEAD_START: Duration = Duration::from_millis(100);

/// So many times its size must be free in the subnet.
const ROOM: usize = 4;

/// How many, and under which names.
#[derive(Debug, Clone, Copy)]
pub struct PoolConfig {
    /// So many are kept ready for each [`Owner`]; zero is none.
    pub size: usize,
    /// Makes the id of a container.
    pub new_id: fn() -> std::io::Result<String>,
}

/// Whose user namespace a network belongs to. That cannot change once it is made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner {
    /// The container has no rights over it.
    Host,
    /// The container has raw sockets, or administers it.
    Container,
}

#[derive(Debug)]
pub(crate) struct Pool {
    config: PoolConfig,
    stock: Mutex<Stock>,
    wanted: Arc<Notify>,
    /// Held while one is made, so that closing can wait for it.
    making: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct Stock {
    shelves: BTreeMap<Owner, Shelf>,
    /// How large packets of those that are ready may be.
    mtu: Option<u32>,
    lent: BTreeMap<String, Lent>,
    /// Those whose containers have taken the users, and so cannot do with another network.
    promised: BTreeSet<String>,
    closed: bool,
}

/// The networks of one kind that has been asked for.
#[derive(Debug)]
struct Shelf {
    ready: VecDeque<Prepared>,
    asked: Instant,
}

#[derive(Debug)]
struct Prepared {
    id: String,
    /// For [`Owner::Container`].
    users: Option<UnmappedUsers>,
}

#[derive(Debug)]
struct Lent {
    since: Instant,
    users: Option<UnmappedUsers>,
}

impl Stock {
    /// Empties the shelves that `is_stale`, and returns the ids of their networks.
    fn clear(&mut self, is_stale: impl Fn(&Shelf) -> bool) -> Vec<String> {
        let stale = self.shelves.values_mut().filter(|shelf| is_stale(shelf));
        stale.flat_map(|shelf| shelf.ready.drain(..)).map(|prepared| prepared.id).collect()
    }
}

impl Pool {
    pub(super) fn new(config: PoolConfig) -> Self {
        Self {
            config,
            stock: Mutex::default(),
            wanted: Arc::default(),
            making: tokio::sync::Mutex::default(),
        }
    }

    /// An id whose network is there, if there is one, and the wish for another.
    pub(super) fn lend(&self, owner: Owner) -> Option<String> {
        if self.config.size == 0 {
            return None;
        }
        let mut stock = guard(&self.stock);
        let now = Instant::now();
        let shelf = stock.shelves.entry(owner).or_insert(Shelf { ready: VecDeque::new(), asked: now });
        shelf.asked = now;
        self.wanted.notify_one();
        let Prepared { id, users } = shelf.ready.pop_front()?;
        stock.lent.insert(id.clone(), Lent { since: now, users });
        Some(id)
    }

    /// The users who own the network that was lent to `id`. That is then kept for [`Pool::claim`], whatever happens.
    pub(super) fn take_users(&self, id: &str) -> Option<UnmappedUsers> {
        let mut stock = guard(&self.stock);
        let users = stock.lent.get_mut(id)?.users.take()?;
        stock.lent.remove(id);
        stock.promised.insert(id.to_owned());
        Some(users)
    }

    /// Whether the network of `id` was lent and nobody has taken it yet; afterwards it is the caller's.
    pub(super) fn claim(&self, id: &str) -> bool {
        let mut stock = guard(&self.stock);
        stock.lent.remove(id).is_some() || stock.promised.remove(id)
    }

    /// The kind of which another one is to be made, and how long that should wait.
    fn shortage(&self) -> Option<(Duration, Owner)> {
        let stock = guard(&self.stock);
        let size = if stock.closed { 0 } else { self.config.size };
        let short = stock
            .shelves
            .iter()
            .filter(|(_, shelf)| shelf.asked.elapsed() < IDLE && shelf.ready.len() < size);
        let delay = |shelf: &Shelf| match 2 * shelf.ready.len() < size {
            true => Duration::ZERO,
            false => HEAD_START.saturating_sub(shelf.asked.elapsed()),
        };
        short.map(|(owner, shelf)| (delay(shelf), *owner)).min()
    }

    fn add(&self, owner: Owner, prepared: Prepared) {
        if let Some(shelf) = guard(&self.stock).shelves.get_mut(&owner) {
            shelf.ready.push_back(prepared);
        }
    }

    /// All that are ready, when the way out takes packets of another size by now.
    fn outdated(&self, mtu: Option<u32>) -> Vec<String> {
        let mut stock = guard(&self.stock);
        let has_changed = std::mem::replace(&mut stock.mtu, mtu) != mtu;
        stock.clear(|_| has_changed)
    }

    fn is_empty(&self) -> bool {
        guard(&self.stock).shelves.values().all(|shelf| shelf.ready.is_empty())
    }

    /// What is no longer to be kept.
    fn stale(&self, everything: bool) -> Vec<String> {
        let mut stock = guard(&self.stock);
        let mut stale = stock.clear(|shelf| everything || shelf.asked.elapsed() >= IDLE);
        let over = |lent: &Lent| everything || lent.since.elapsed() >= LENT;
        stale.extend(stock.lent.extract_if(.., |_, lent| over(lent)).map(|(id, _)| id));
        stale
    }
}

impl Network {
    /// The id for a container that will be attached soon, with its network made already; `None` when there is none
    /// in stock, which makes no difference but time.
    pub fn lend(&self, owner: Owner) -> Option<String> {
        self.inner.pool.lend(owner)
    }

    /// Gives back what no container has taken, and makes no more.
    pub async fn close_pool(&self) {
        guard(&self.inner.pool.stock).closed = true;
        self.inner.pool.wanted.notify_one();
        drop(self.inner.pool.making.lock().await);
        self.give_back(true).await;
    }

    /// Takes the stock apart; with `everything` also what is lent or may still be wanted.
    pub(super) async fn give_back(&self, everything: bool) {
        self.take_apart(self.inner.pool.stale(everything)).await;
        // Changing the rules takes a thread, which an idle agent should not wake up.
        let has_unused_watch = self.inner.publisher.try_lock().is_none_or(|it| it.has_unused_watch());
        if !has_unused_watch {
            return;
        }
        let unused_for = if everything { Duration::ZERO } else { IDLE };
        if let Err(error) = self.filter(move |filter| filter.remove_unused_watch(unused_for)).await {
            tracing::warn!(%error, "cannot remove the unused table of anti-spoofing rules");
        }
    }

    async fn drop_outdated(&self) {
        if !self.inner.pool.is_empty() {
            self.take_apart(self.inner.pool.outdated(self.inner.links.mtu().await)).await;
        }
    }

    async fn take_apart(&self, stale: Vec<String>) {
        let results = futures::future::join_all(stale.iter().map(|id| self.detach(id))).await;
        for (id, result) in stale.iter().zip(results) {
            if let Err(error) = result {
                tracing::warn!(network = id, %error, "cannot delete a pooled network namespace; will retry at the next start");
            }
        }
    }

    /// Whether addresses and memory are plenty: the rest is for containers that are there.
    fn has_room(&self) -> bool {
        let free = usize::try_from(guard(&self.inner.leases).free()).unwrap_or(usize::MAX);
        free > self.inner.pool.config.size * ROOM && !memory::is_low()
    }

    /// Makes one and puts it into stock.
    async fn stock_up(&self, owner: Owner) -> Result<(), NetworkError> {
        let pool = &self.inner.pool;
        let failed = |source| NetworkError::File { action: "read", path: "/dev/urandom".into(), source };
        let id = (pool.config.new_id)().map_err(failed)?;
        if pool.is_empty() {
            let mtu = self.inner.links.mtu().await;
            guard(&pool.stock).mtu = mtu;
        }
        let users = match owner {
            Owner::Host => None,
            Owner::Container => Some(self.make_owned_namespace(&id).await?),
        };
        self.attach(&id).await?;
        pool.add(owner, Prepared { id, users });
        Ok(())
    }
}

/// Keeps the stock, for as long as the network is open.
pub(crate) async fn keep(network: Weak<Inner>) {
    loop {
        let Some(inner) = network.upgrade() else { return };
        let network = Network { inner };
        let pause = match network.inner.pool.shortage() {
            _ if guard(&network.inner.pool.stock).closed => return,
            Some((delay, _)) if !delay.is_zero() => delay,
            Some((_, owner)) if network.has_room() => {
                network.drop_outdated().await;
                let _making = network.inner.pool.making.lock().await;
                if network.inner.pool.shortage().is_some()
                    && let Err(error) = network.stock_up(owner).await
                {
                    tracing::debug!(%error, "cannot create a network namespace in advance");
                    tokio::time::sleep(PAUSE).await;
                }
                network.take_apart(network.inner.pool.stale(false)).await;
                continue;
            }
            _ => {
                network.drop_outdated().await;
                network.give_back(!network.inner.pool.is_empty() && memory::is_low()).await;
                LOOK
            }
        };
        let wanted = Arc::clone(&network.inner.pool.wanted);
        drop(network);
        // Whichever comes first.
        let _ = tokio::time::timeout(pause, wanted.notified()).await;
    }
}

/// A socket to ask for the index of an interface.
pub(crate) fn probe() -> Result<OwnedFd, NetworkError> {
    socket_with(AddressFamily::INET, SocketType::DGRAM, SocketFlags::CLOEXEC, None)
        .map_err(|errno| NetworkError::Link { action: "open a socket".to_owned(), source: errno.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pool(size: usize) -> Pool {
        Pool::new(PoolConfig { size, new_id: || Ok(String::new()) })
    }

    fn fill(pool: &Pool, ids: &[&str]) {
        assert_eq!(pool.lend(Owner::Host), None);
        ids.iter().for_each(|id| pool.add(Owner::Host, Prepared { id: id.to_string(), users: None }));
    }

    #[test]
    fn what_is_lent_is_of_the_kind_asked_for_and_can_be_claimed_once() {
        let pool = pool(2);
        fill(&pool, &["a"]);
        assert_eq!(pool.lend(Owner::Container), None);
        assert_eq!(pool.lend(Owner::Host).as_deref(), Some("a"));
        assert!(pool.claim("a") && !pool.claim("a") && !pool.claim("b"));
        assert_eq!(pool.lend(Owner::Host), None);
    }

    #[test]
    fn nothing_is_made_before_somebody_asks_and_without_a_size_never() {
        let none = pool(0);
        let some = pool(1);
        assert_eq!(some.shortage(), None);
        assert!(some.lend(Owner::Container).is_none() && none.lend(Owner::Host).is_none());
        assert_eq!([some.shortage(), none.shortage()], [Some((Duration::ZERO, Owner::Container)), None]);
        guard(&some.stock).closed = true;
        assert_eq!(some.shortage(), None);
    }

    #[test]
    fn what_nobody_claims_is_taken_back_and_what_nobody_asks_for_is_not_kept() {
        let Some(long_ago) = Instant::now().checked_sub(IDLE) else { return };
        let pool = pool(2);
        fill(&pool, &["a", "b"]);
        for (id, since) in [("old", long_ago), ("new", Instant::now())] {
            guard(&pool.stock).lent.insert(id.into(), Lent { since, users: None });
        }
        assert_eq!(pool.stale(false), ["old"]);
        guard(&pool.stock).shelves.values_mut().for_each(|shelf| shelf.asked = long_ago);
        assert_eq!(pool.stale(false), ["a", "b"]);
        assert_eq!(pool.stale(true), ["new"]);
    }
}
