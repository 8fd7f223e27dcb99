//! PostgreSQL and Redis from the zoo, and a client for each that remembers every write that was acknowledged.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use itest::databases::{postgres, redis};
use itest::node::Node;
use itest::{programs, wait};
use parking_lot::Mutex;

use super::{App, TIMEOUT};

#[derive(Debug, Clone, Copy)]
pub(super) enum Database {
    Postgres,
    Redis,
}

/// Deploys both, with these definitions of their volumes `app_postgres` and `app_redis`.
pub(super) fn deploy(app: &App<'_>, postgres: &str, redis: &str) -> [Writer; 2] {
    deploy_with(app, postgres, redis, str::to_owned)
}

/// As [`deploy`], with images that are the cluster's, so that its backups have them.
pub(super) fn deploy_distributed(app: &App<'_>, postgres: &str, redis: &str) -> [Writer; 2] {
    deploy_with(app, postgres, redis, |image| {
        app.ctl(&format!("image distribute --node n0 {image}")).trim().to_owned()
    })
}

fn deploy_with(app: &App<'_>, postgres: &str, redis: &str, name: impl Fn(&str) -> String) -> [Writer; 2] {
    let archives = programs::succeed(
        Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/zoo/build")).args(["postgres", "redis"]),
    );
    for node in &app.cluster.nodes {
        archives
            .lines()
            .for_each(|archive| drop(app.ctl(&format!("image load -q --node {} -i {archive}", node.name))));
    }
    let [postgres_image, redis_image] = ["localhost/zoo/postgres:1", "localhost/zoo/redis:1"].map(name);
    app.write("hba.conf", "local all all trust\nhost all all all trust\n");
    app.deploy(&format!(
        "
services:
  postgres:
    image: {postgres_image}
    command: postgres -c hba_file=/hba.conf
    environment: {{POSTGRES_PASSWORD: sesame}}
    restart: always
    ports: ['5432:5432']
    volumes: ['postgres:/var/lib/postgresql/data', './hba.conf:/hba.conf:ro']
  redis:
    image: {redis_image}
    command: redis-server --protected-mode no --appendonly yes --appendfsync always
    restart: always
    ports: ['6379:6379']
    volumes: ['redis:/data']
volumes:
  postgres: {postgres}
  redis: {redis}
"
    ));
    [Database::Postgres, Database::Redis].map(|database| Writer::start(app, database))
}

impl Database {
    fn port(self) -> u16 {
        match self {
            Self::Postgres => 5432,
            Self::Redis => 6379,
        }
    }

    fn insert(self, address: SocketAddr, id: u32) -> io::Result<Vec<String>> {
        match self {
            Self::Postgres => postgres(
                address,
                &format!("create table if not exists t (id int); insert into t values ({id})"),
            ),
            Self::Redis => redis(address, &format!("rpush t {id}")),
        }
    }

    fn read(self, address: SocketAddr) -> io::Result<Vec<String>> {
        match self {
            Self::Postgres => postgres(address, "select id from t"),
            Self::Redis => redis(address, "lrange t 0 -1"),
        }
    }
}

/// Writes through each node in turn, until it is dropped.
pub(super) struct Writer {
    database: Database,
    nodes: Vec<SocketAddr>,
    /// With when it was.
    acknowledged: Arc<Mutex<Vec<(u32, Instant)>>>,
}

impl Writer {
    fn start(app: &App<'_>, database: Database) -> Self {
        let address = |node: &Node<'_>| {
            format!("{}:{}", node.host.address(), database.port()).parse().expect("an address")
        };
        let writer = Self {
            database,
            nodes: app.cluster.nodes.iter().map(address).collect(),
            acknowledged: Arc::default(),
        };
        let nodes = writer.nodes.clone();
        let acknowledged = Arc::downgrade(&writer.acknowledged);
        app.laptop.host.spawn(move || {
            for (id, node) in (1..).zip(nodes.iter().cycle()) {
                let outcome = database.insert(*node, id);
                let Some(acknowledged) = acknowledged.upgrade() else { return };
                acknowledged.lock().extend(outcome.ok().map(|_| (id, Instant::now())));
                std::thread::sleep(Duration::from_millis(100));
            }
        });
        writer.verify(app, None);
        writer
    }

    /// Waits for a new write, and then looks for all that were acknowledged. Those after `may_lose` may be missing, and are
    /// forgotten then.
    #[track_caller]
    pub(super) fn verify(&self, app: &App<'_>, may_lose: Option<Instant>) {
        let database = self.database;
        let before = self.acknowledged.lock().len();
        wait::until(&format!("{database:?} takes writes"), TIMEOUT, || {
            (self.acknowledged.lock().len() > before).then_some(()).ok_or_else(String::new)
        });
        let acknowledged = self.acknowledged.lock().clone();
        let found: BTreeSet<u32> = wait::until("it can be read", TIMEOUT, || {
            let nodes = self.nodes.clone();
            let rows =
                app.laptop.host.spawn(move || nodes.iter().find_map(|node| database.read(*node).ok())).join();
            Ok(rows
                .expect("it does not panic")
                .ok_or("no node answers")?
                .iter()
                .flat_map(|id| id.parse())
                .collect())
        });
        let lost: Vec<(u32, Instant)> =
            acknowledged.into_iter().filter(|(id, _)| !found.contains(id)).collect();
        let is_allowed = |(_, at): &(u32, Instant)| may_lose.is_some_and(|since| *at >= since);
        assert!(lost.iter().all(is_allowed), "{database:?} has acknowledged, and lost: {lost:?}");
        self.acknowledged.lock().retain(|write| !lost.contains(write));
    }
}
