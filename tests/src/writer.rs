//! A client of a database that remembers every write that was acknowledged.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::databases::{mariadb, postgres, redis};
use crate::host::Host;
use crate::wait;

/// For a database to start, and to recover from a crash.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A server that asks for no password.
#[derive(Debug, Clone, Copy)]
pub enum Database {
    /// PostgreSQL.
    Postgres,
    /// MariaDB.
    Maria,
    /// Redis.
    Redis,
}

impl Database {
    fn insert(self, address: SocketAddr, id: u32) -> io::Result<Vec<String>> {
        match self {
            Self::Postgres => postgres(
                address,
                &format!("create table if not exists t (id int); insert into t values ({id})"),
            ),
            Self::Maria => mariadb(
                address,
                &["create table if not exists t (id int)", &format!("insert into t values ({id})")],
            ),
            Self::Redis => redis(address, &format!("rpush t {id}")),
        }
    }

    /// The IDs that a server has.
    ///
    /// # Errors
    /// When it does not answer.
    pub fn read(self, address: SocketAddr) -> io::Result<Vec<String>> {
        match self {
            Self::Postgres => postgres(address, "select id from t"),
            Self::Maria => mariadb(address, &["select id from t"]),
            Self::Redis => redis(address, "lrange t 0 -1"),
        }
    }
}

#[derive(Debug, Default)]
struct Shared {
    nodes: Vec<SocketAddr>,
    /// Each with its time.
    acknowledged: Vec<(u32, Instant)>,
}

/// Writes through each node in turn, until it is dropped.
#[derive(Debug)]
pub struct Writer {
    database: Database,
    port: u16,
    shared: Arc<Mutex<Shared>>,
}

impl Writer {
    /// Starts on the host `client`, and waits for the first write.
    pub fn start(client: &Host, database: Database, port: u16, nodes: &[&str]) -> Self {
        let writer = Self { database, port, shared: Arc::default() };
        writer.set_nodes(nodes);

        let shared = Arc::downgrade(&writer.shared);
        client.spawn(move || {
            for id in 1..=u32::MAX {
                let Some(shared) = shared.upgrade() else { return };
                let nodes = shared.lock().nodes.clone();
                if database.insert(nodes[id as usize % nodes.len()], id).is_ok() {
                    shared.lock().acknowledged.push((id, Instant::now()));
                }
                std::thread::sleep(Duration::from_millis(100));
            }
        });
        writer.verify(client, None);
        writer
    }

    /// Writes through these IP addresses from now on.
    ///
    /// # Panics
    /// If one is no address.
    pub fn set_nodes(&self, nodes: &[&str]) {
        let address = |node: &&str| SocketAddr::new(node.parse().expect("an IP address"), self.port);
        self.shared.lock().nodes = nodes.iter().map(address).collect();
    }

    /// The IDs of all writes that were acknowledged so far.
    pub fn acknowledged(&self) -> BTreeSet<u32> {
        self.shared.lock().acknowledged.iter().map(|(id, _)| *id).collect()
    }

    /// Waits for a new write, and then looks for all that were acknowledged. Those after `may_lose` may be missing, and are
    /// forgotten then. Returns how many were.
    ///
    /// # Panics
    /// If any other is missing.
    #[track_caller]
    pub fn verify(&self, client: &Host, may_lose: Option<Instant>) -> usize {
        let database = self.database;
        let count = || self.shared.lock().acknowledged.len();
        let before = count();
        wait::until(&format!("{database:?} takes writes"), TIMEOUT, || {
            (count() > before).then_some(()).ok_or_else(String::new)
        });

        let acknowledged = self.shared.lock().acknowledged.clone();
        let found: BTreeSet<u32> = wait::until("it can be read", TIMEOUT, || {
            let nodes = self.shared.lock().nodes.clone();
            let rows = client.spawn(move || nodes.iter().find_map(|node| database.read(*node).ok())).join();
            let rows = rows.expect("it does not panic").ok_or("no node answers")?;
            Ok(rows.iter().flat_map(|id| id.parse()).collect())
        });

        let lost: Vec<(u32, Instant)> =
            acknowledged.into_iter().filter(|(id, _)| !found.contains(id)).collect();
        let is_allowed = |(_, at): &(u32, Instant)| may_lose.is_some_and(|since| *at >= since);
        assert!(lost.iter().all(is_allowed), "{database:?} has acknowledged, and lost: {lost:?}");
        self.shared.lock().acknowledged.retain(|write| !lost.contains(write));
        lost.len()
    }
}
