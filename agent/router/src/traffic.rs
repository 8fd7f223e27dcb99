//! Counts requests by route and service. The counts carry over from table to table, and from router to router.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::recent::{self, Outcome, Recent, RecordedRequest};
use crate::{clock, config};

/// The upper bounds of the latency buckets, in seconds. Routers and agents of different versions rely on the same ones.
pub const LATENCY_BOUNDS: [f64; 14] =
    [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0];
const BUCKETS: usize = LATENCY_BOUNDS.len() + 1;
/// How long the counts of a removed route or service are still reported, so that its last requests are seen.
const RETENTION_MS: u64 = 30_000;

/// The requests of one route that went to one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Requests {
    /// The route's host and path.
    pub route: String,
    /// Empty for requests that were not meant to reach a service, such as redirected or refused ones.
    pub service: String,
    /// By status: 1xx to 5xx. A request whose client left before the response counts as 4xx.
    pub statuses: [u64; 5],
    /// By the time until the response began; not cumulative.
    pub latency_buckets: [u64; BUCKETS],
    /// The sum of these times.
    pub latency_micros: u64,
}

impl Requests {
    /// How many there were.
    pub fn count(&self) -> u64 {
        self.statuses.iter().sum()
    }

    /// How many got a 5xx status.
    pub fn errors(&self) -> u64 {
        self.statuses[4]
    }

    /// What was added since `earlier`, which is sorted as a router reports it. Counts that fell have begun again at zero.
    #[must_use]
    pub fn since(&self, earlier: &[Self]) -> Self {
        let difference = || {
            let at =
                earlier.binary_search_by_key(&(&self.route, &self.service), |old| (&old.route, &old.service));
            let old = earlier.get(at.ok()?)?;
            let mut new = self.clone();
            let counts =
                new.statuses.iter_mut().chain(&mut new.latency_buckets).chain([&mut new.latency_micros]);
            for (count, old) in counts.zip(old.counts()) {
                *count = count.checked_sub(old)?;
            }
            Some(new)
        };
        difference().unwrap_or_else(|| self.clone())
    }

    fn counts(&self) -> impl Iterator<Item = u64> {
        self.statuses.into_iter().chain(self.latency_buckets).chain([self.latency_micros])
    }
}

#[derive(Default)]
struct Counters {
    statuses: [AtomicU64; 5],
    latency_buckets: [AtomicU64; BUCKETS],
    latency_micros: AtomicU64,
    recent: Recent,
}

#[derive(Default)]
struct Series {
    counters: Arc<Counters>,
    /// Since when no route has these counters.
    unused_since_ms: Option<u64>,
}

/// All counters, by route and service. Requests do not take this lock.
#[derive(Default)]
pub(crate) struct Traffic(Mutex<BTreeMap<(String, String), Series>>);

impl Traffic {
    fn counters(&self, route: &str, service: &str) -> Arc<Counters> {
        let mut all = self.0.lock();
        let series = all.entry((route.to_owned(), service.to_owned())).or_default();
        series.unused_since_ms = None;
        series.counters.clone()
    }

    pub(crate) fn of_route(&self, route: &config::Route) -> RouteCounters {
        let name = route.host.clone() + route.path.trim_end_matches('/');
        let mut backends: Vec<_> = route.backends.iter().collect();
        backends.sort_by_key(|backend| std::cmp::Reverse(backend.weight));
        let services =
            backends.iter().map(|backend| (backend.service.clone(), self.counters(&name, &backend.service)));
        RouteCounters { services: services.collect(), own: self.counters(&name, "") }
    }

    /// Forgets the counters that no route has had for a while.
    pub(crate) fn prune(&self) {
        let now = clock::millis();
        self.0.lock().retain(|_, series| {
            Arc::strong_count(&series.counters) > 1
                || now < *series.unused_since_ms.get_or_insert(now) + RETENTION_MS
        });
    }

    /// Sorted by route and service.
    pub(crate) fn report(&self) -> Vec<Requests> {
        self.prune();
        let all = self.0.lock();
        let report = all.iter().map(|((route, service), Series { counters, .. })| Requests {
            route: route.clone(),
            service: service.clone(),
            statuses: counters.statuses.each_ref().map(|count| count.load(Relaxed)),
            latency_buckets: counters.latency_buckets.each_ref().map(|count| count.load(Relaxed)),
            latency_micros: counters.latency_micros.load(Relaxed),
        });
        report.filter(|requests| !requests.service.is_empty() || requests.count() > 0).collect()
    }

    /// The failed and slow requests of a service, on one route or, if that is empty, on all.
    pub(crate) fn recent(&self, service: &str, route: &str) -> Vec<RecordedRequest> {
        let all = self.0.lock();
        let own =
            all.iter().filter(|((name, owner), _)| owner == service && (route.is_empty() || name == route));
        recent::report(own.map(|((name, _), series)| (name.as_str(), &series.counters.recent)))
    }

    /// Adds what the previous router has counted.
    pub(crate) fn add(&self, all: &[Requests]) {
        for requests in all {
            let own = self.counters(&requests.route, &requests.service);
            let counters = own.statuses.iter().chain(&own.latency_buckets).chain([&own.latency_micros]);
            for (counter, count) in counters.zip(requests.counts()) {
                counter.fetch_add(count, Relaxed);
            }
        }
    }
}

/// How far a request got.
pub(crate) enum Reached {
    Router,
    /// It was to be forwarded, but there was no task. It counts for the service with the largest weight.
    NoTask,
    Service(Arc<str>),
}

/// The counters of one route.
#[derive(Default)]
pub(crate) struct RouteCounters {
    /// The largest weight first.
    services: Vec<(String, Arc<Counters>)>,
    own: Arc<Counters>,
}

impl RouteCounters {
    fn service(&self, reached: &Reached) -> Option<&(String, Arc<Counters>)> {
        match reached {
            Reached::Router => None,
            Reached::NoTask => self.services.first(),
            Reached::Service(name) => self.services.iter().find(|(known, _)| **known == **name),
        }
    }

    /// Keeps a request if it failed or was slow. One that the router answered is kept with the route's main service.
    pub(crate) fn record(&self, reached: &Reached, outcome: &Outcome<'_>, duration_ms: u64) {
        if outcome.is_failed_or_slow(duration_ms)
            && let Some((_, counters)) = self.service(reached).or(self.services.first())
        {
            counters.recent.record(outcome, duration_ms);
        }
    }

    pub(crate) fn count(&self, reached: &Reached, status: u16, micros: u64) {
        let counters = self.service(reached).map_or(&self.own, |(_, counters)| counters);
        let seconds = micros as f64 / 1e6;
        let bucket = LATENCY_BOUNDS.iter().take_while(|bound| seconds > **bound).count();
        counters.statuses[usize::from(status / 100).clamp(1, 5) - 1].fetch_add(1, Relaxed);
        counters.latency_buckets[bucket].fetch_add(1, Relaxed);
        counters.latency_micros.fetch_add(micros, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_survive_a_removed_route_and_a_restart() {
        let traffic = Traffic::default();
        let route = traffic.of_route(&config::Route {
            host: "a.test".into(),
            path: "/api/".into(),
            ..Default::default()
        });
        route.count(&Reached::Router, 200, 1_000);
        let first = traffic.report();
        route.count(&Reached::Router, 999, 31_000_000);
        drop(route);
        let second = traffic.report();
        let added = second[0].since(&first);
        assert_eq!((added.route.as_str(), added.count(), added.errors()), ("a.test/api", 1, 1));
        assert_eq!((first[0].latency_buckets[0], added.latency_buckets[BUCKETS - 1]), (1, 1));
        assert_eq!(first[0].since(&second), first[0]);
    }
}
