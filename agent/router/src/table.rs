//! A configuration, checked and arranged for looking up requests.

mod addresses;
mod auth;
mod balance;
mod hash;
mod hosts;
pub(crate) mod keys;
pub(crate) mod path;
mod rate;
mod route;
mod users;

use std::collections::{BTreeMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::RwLock;
use tokio_util::sync::CancellationToken;

use self::keys::Keys;
use self::users::Hashing;
use crate::access_log::Log;
use crate::connector::Connectors;
use crate::counter::Counter;
use crate::load::Meters;
use crate::traffic::Traffic;
use crate::{Config, Timeouts};

pub(crate) use self::addresses::Proxies;
pub(crate) use self::auth::{BasicAuth, ForwardAuth};
pub(crate) use self::balance::{Balancer, Task};
pub(crate) use self::hosts::{Hosts, is_name};
pub(crate) use self::route::{Closed, NO_LIMIT, Route};

/// The table in effect. A request keeps the one that it started with.
#[derive(Default)]
pub(crate) struct Current(RwLock<Arc<Table>>);

impl Current {
    pub(crate) fn get(&self) -> Arc<Table> {
        self.0.read().clone()
    }

    pub(crate) fn set(&self, table: Table) {
        // Freeing the old table takes time, so it happens after the lock is released.
        let old = std::mem::replace(&mut *self.0.write(), table.into());
        old.replaced.cancel();
    }
}

#[derive(Default)]
pub(crate) struct Table {
    /// For each host, the longest path first.
    routes: Hosts<Vec<Route>>,
    pub(crate) proxies: Proxies,
    pub(crate) health_path: Option<String>,
    pub(crate) keys: Keys,
    pub(crate) http_challenges: BTreeMap<String, String>,
    pub(crate) https_port: Option<u16>,
    pub(crate) timeouts: Timeouts,
    pub(crate) log: Option<Log>,
    /// The addresses of all tasks that routes lead to.
    pub(crate) tasks: HashSet<SocketAddr>,
    /// Set when a request finds no task that accepts it.
    pub(crate) has_failed: AtomicBool,
    /// Tells the requests that are held that there is a newer table.
    pub(crate) replaced: CancellationToken,
    /// The requests that wait for a task. This and the rest carry over from table to table.
    pub(crate) held: Counter,
    /// The responses that are being compressed.
    pub(crate) compressing: Counter,
    pub(crate) hashing: Arc<Hashing>,
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) meters: Arc<Meters>,
    connectors: Connectors,
    /// For plain HTTP that matches no route.
    pub(crate) http_fallback: Option<Route>,
    pub(crate) https_fallback: Option<Route>,
}

/// What a host and a path lead to.
pub(crate) enum Found<'t, 'p> {
    /// With what follows the route's prefix in the path.
    Route(&'t Route, &'p str),
    /// The path is not below a restricted route, but a task might think so, as with `/Admin` or `/admin;x`.
    Ambiguous,
    Nothing,
}

impl Table {
    /// Leaves out or closes what is invalid, and says so in `problems`: one bad route must not freeze all the others.
    pub(crate) fn new(config: &Config, previous: &Self, problems: &mut Vec<String>) -> Self {
        let mut routes = Hosts::<Vec<Route>>::default();
        let mut connectors = previous.connectors.clone();
        for wanted in &config.routes {
            let name = || wanted.host.clone() + &wanted.path;
            let mut report = |why: String| problems.push(format!("cannot use the route {:?}: {why}", name()));
            let siblings = previous.routes.get(&wanted.host).map_or(&[][..], Vec::as_slice);
            let route = Route::new(wanted, siblings, &config.timeouts, &mut connectors).map_err(&mut report);
            let Some(mut route) = route.ok().or_else(|| Route::invalid(wanted)) else { continue };
            let Ok(list) = routes.entry(&wanted.host).map_err(report) else { continue };
            if let Some(line) = route.basic_auth.as_ref().and_then(|auth| auth.users.invalid_lines.first()) {
                problems.push(format!(
                    "cannot use line {line} of the users of the route {:?}: it is not USER:HASH with bcrypt (cost 4 to 14), \
                     apr1 or SHA; write it with `htpasswd -nB USER`",
                    name()
                ));
            }
            route.counters = previous.traffic.of_route(wanted);
            route.measure(wanted, &previous.meters);
            list.insert(list.partition_point(|other| other.prefix.len() >= route.prefix.len()), route);
        }
        previous.traffic.prune();
        let log = Log::open(&config.access_log, previous.log.as_ref()).unwrap_or_else(|error| {
            problems.push(error.to_string());
            None
        });
        Self {
            routes,
            tasks: task_addresses(config),
            proxies: Proxies::new(config, problems),
            health_path: config.health_path.clone(),
            keys: Keys::new(config, &previous.keys, problems),
            http_challenges: config.http_challenges.clone(),
            https_port: config.https.first().map(SocketAddr::port),
            timeouts: config.timeouts,
            log,
            has_failed: AtomicBool::new(false),
            replaced: CancellationToken::new(),
            held: previous.held.clone(),
            compressing: previous.compressing.clone(),
            hashing: previous.hashing.clone(),
            traffic: previous.traffic.clone(),
            meters: previous.meters.clone(),
            http_fallback: Route::fallback(
                &config.http_fallback,
                previous.http_fallback.as_ref(),
                &config.timeouts,
            ),
            https_fallback: Route::fallback(
                &config.https_fallback,
                previous.https_fallback.as_ref(),
                &config.timeouts,
            ),
            connectors,
        }
    }

    /// Whether a lowercase host has any route.
    pub(crate) fn has_host(&self, host: &str) -> bool {
        self.routes.matching(host).next().is_some()
    }

    /// The route for a lowercase host and a path.
    pub(crate) fn find<'p>(&self, host: &str, path: &'p str) -> Found<'_, 'p> {
        for route in self.routes.matching(host).flatten() {
            if let Some(rest) = route.prefix.strip(path) {
                return Found::Route(route, rest);
            }
            if route.restrictions.is_some() && route.prefix.resembles(path) {
                return Found::Ambiguous;
            }
        }
        Found::Nothing
    }
}

fn task_addresses(config: &Config) -> HashSet<SocketAddr> {
    let mut addresses = HashSet::new();

    for route in &config.routes {
        let of_auth = route.forward_auth.iter().flat_map(|auth| &auth.backend);
        addresses.extend(route.backends.iter().chain(of_auth).flat_map(|backend| &backend.addresses));
    }
    addresses
}
