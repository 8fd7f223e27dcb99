//! The latest failed and slow requests of one route and service.

use std::cmp::Reverse;
use std::collections::VecDeque;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// Of either kind, so that many slow requests push out no failed one.
const MAX_KEPT: usize = 20;
/// Of either kind, over all routes of a service.
const MAX_REPORTED: usize = 50;
const MAX_METHOD_BYTES: usize = 32;
const MAX_PATH_BYTES: usize = 256;
const SLOW_MS: u64 = 1000;

/// A request that got a 5xx status, or waited a second or longer for its response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RecordedRequest {
    /// When its response began, in milliseconds since 1970.
    pub at_ms: u64,
    /// The route's host and path.
    pub route: String,
    /// Such as `GET`.
    pub method: String,
    /// Without the query, which often holds tokens.
    pub path: String,
    /// 499 if the client left before the response.
    pub status: u16,
    /// Until the response began.
    pub duration_ms: u64,
    /// Why the router answered; empty if a task did.
    pub reason: String,
}

/// What a request asked for, and what it got.
pub(crate) struct Outcome<'a> {
    pub(crate) method: http::Method,
    pub(crate) path: &'a str,
    pub(crate) status: u16,
    pub(crate) reason: &'static str,
}

impl Outcome<'_> {
    pub(crate) fn is_failed_or_slow(&self, duration_ms: u64) -> bool {
        is_failure(self.status) || duration_ms >= SLOW_MS
    }
}

fn is_failure(status: u16) -> bool {
    status >= 500
}

/// The slow requests and the failed ones, each the newest first.
#[derive(Default)]
pub(crate) struct Recent(Mutex<[VecDeque<RecordedRequest>; 2]>);

impl Recent {
    pub(crate) fn record(&self, outcome: &Outcome<'_>, duration_ms: u64) {
        let cut = |text: &str, max: usize| {
            String::from_utf8_lossy(&text.as_bytes()[..text.len().min(max)]).into_owned()
        };
        let request = RecordedRequest {
            at_ms: jiff::Timestamp::now().as_millisecond().unsigned_abs(),
            route: String::new(),
            method: cut(outcome.method.as_str(), MAX_METHOD_BYTES),
            path: cut(outcome.path, MAX_PATH_BYTES),
            status: outcome.status,
            duration_ms,
            reason: outcome.reason.to_owned(),
        };
        let kept = &mut self.0.lock()[usize::from(is_failure(outcome.status))];
        kept.truncate(MAX_KEPT - 1);
        kept.push_front(request);
    }
}

/// The latest requests of these routes, the newest first.
pub(crate) fn report<'a>(routes: impl Iterator<Item = (&'a str, &'a Recent)>) -> Vec<RecordedRequest> {
    let mut kinds = [Vec::new(), Vec::new()];
    for (route, recent) in routes {
        let kept = recent.0.lock().clone();
        for (all, kept) in kinds.iter_mut().zip(kept) {
            all.extend(
                kept.into_iter().map(|request| RecordedRequest { route: route.to_owned(), ..request }),
            );
            all.sort_by_key(|request| Reverse(request.at_ms));
            all.truncate(MAX_REPORTED);
        }
    }
    let mut all = kinds.concat();
    all.sort_by_key(|request| Reverse(request.at_ms));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_long_slow_requests_is_bounded_and_leaves_the_failed_one() {
        let recent = Recent::default();
        let path = "/x".repeat(5000);
        let outcome = |status| Outcome { method: http::Method::GET, path: &path, status, reason: "" };
        recent.record(&outcome(502), 1);
        (1000..2000).for_each(|duration_ms| recent.record(&outcome(200), duration_ms));
        let all = report([("a.test", &recent)].into_iter());
        let durations = Vec::from_iter(all.iter().map(|request| request.duration_ms));
        assert_eq!(durations, Vec::from_iter((1980..2000).rev().chain([1])));
        assert!(all.iter().all(|request| request.path.len() == MAX_PATH_BYTES));
        assert_eq!(report([("a.test", &recent); 100].into_iter()).len(), 2 * MAX_REPORTED);
    }
}
