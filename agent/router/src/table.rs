//! A configuration, checked and arranged for looking up requests.

mod balance;
mod hosts;
pub(crate) mod path;
mod rate;
mod route;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use ipnet::IpNet;
use parking_lot::RwLock;

pub(crate) use self::balance::Task;
pub(crate) use self::hosts::{Hosts, is_name};
pub(crate) use self::route::Route;
use crate::access_log::Log;
use crate::tls::Keys;
use crate::{Config, Timeouts};

/// The table in effect. A request keeps the one that it started with.
#[derive(Default)]
pub(crate) struct Current(RwLock<Arc<Table>>);

impl Current {
    pub(crate) fn get(&self) -> Arc<Table> {
        self.0.read().clone()
    }

    pub(crate) fn set(&self, table: Table) {
        // Freeing the old table takes time, so it happens after the lock is released.
        let _old = std::mem::replace(&mut *self.0.write(), table.into());
    }
}

#[derive(Default)]
pub(crate) struct Table {
    /// For each host, the longest path first.
    routes: Hosts<Vec<Route>>,
    trusted: Vec<IpNet>,
    pub(crate) keys: Keys,
    pub(crate) http_challenges: BTreeMap<String, String>,
    pub(crate) https_port: Option<u16>,
    pub(crate) timeouts: Timeouts,
    pub(crate) log: Option<Log>,
    /// Set when a request finds no task that accepts it.
    pub(crate) has_failed: AtomicBool,
}

impl Table {
    /// Leaves out what is invalid, and says so in `problems`: one bad route must not freeze all the others.
    pub(crate) fn new(config: &Config, previous: &Self, problems: &mut Vec<String>) -> Self {
        let mut routes = Hosts::<Vec<Route>>::default();
        for wanted in &config.routes {
            let siblings = previous.routes.get(&wanted.host).map_or(&[][..], Vec::as_slice);
            let added = Route::new(wanted, siblings).and_then(|route| {
                let list = routes.entry(&wanted.host)?;
                list.insert(list.partition_point(|other| other.prefix.len() >= route.prefix.len()), route);
                Ok(())
            });
            if let Err(why) = added {
                problems
                    .push(format!("cannot use the route {:?}: {why}", wanted.host.clone() + &wanted.path));
            }
        }
        let mut trusted = Vec::new();
        for range in &config.trusted_proxies {
            match range.parse().or_else(|_| range.parse::<IpAddr>().map(IpNet::from)) {
                Ok(range) => trusted.push(range),
                Err(_) => {
                    problems.push(format!("the trusted proxy {range:?} is not an address or a CIDR range"));
                }
            }
        }
        let log = Log::open(&config.access_log, previous.log.as_ref()).unwrap_or_else(|error| {
            problems.push(error.to_string());
            None
        });
        Self {
            routes,
            trusted,
            keys: Keys::new(config, &previous.keys, problems),
            http_challenges: config.http_challenges.clone(),
            https_port: config.https.first().map(std::net::SocketAddr::port),
            timeouts: config.timeouts,
            log,
            has_failed: AtomicBool::new(false),
        }
    }

    /// The route for a lowercase host and a path, and what follows the route's prefix in that path.
    pub(crate) fn find<'p>(&self, host: &str, path: &'p str) -> Option<(&Route, &'p str)> {
        self.routes.matching(host).flatten().find_map(|route| Some((route, route.prefix.strip(path)?)))
    }

    pub(crate) fn trusts(&self, address: IpAddr) -> bool {
        self.trusted.iter().any(|range| range.contains(&address))
    }
}
