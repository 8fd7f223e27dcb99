//! A request in progress, from its head to the end of its response.

use std::sync::Arc;

use http::{HeaderValue, Method, Request, header};

use super::forwarded::Origin;
use crate::access_log::{Entry, Log, text};
use crate::clock;
use crate::connection::{Connection, Interim};
use crate::recent::Outcome;
use crate::traffic::{Reached, RouteCounters};

/// The status of a request whose client left before the response, as in nginx.
const CLIENT_LEFT: u16 = 499;

/// Keeps its connection from counting as idle, and writes the access log's entry when dropped.
pub(super) struct Exchange {
    pub(super) connection: Arc<Connection>,
    /// `None` for a client that cannot take 1xx responses.
    pub(super) interim: Option<Arc<Interim>>,
    pub(super) reached: Reached,
    has_own_limit: bool,
    /// With the time at which the request began.
    log: Option<(Log, Box<Entry>, u64)>,
}

impl Exchange {
    pub(super) fn begin<B>(
        connection: Arc<Connection>,
        request: &Request<B>,
        origin: Origin,
        log: Option<&Log>,
    ) -> Self {
        connection.activity.begin(request.version());
        let header = |name| request.headers().get(name).map(HeaderValue::as_bytes).unwrap_or_default();
        let entry = || Entry {
            time: format!("{:.3}", jiff::Timestamp::now()),
            client: origin.client,
            scheme: if origin.is_https { "https" } else { "http" },
            protocol: format!("{:?}", request.version()),
            method: text(request.method().as_str().as_bytes()),
            host: text(
                request.uri().authority().map_or(header(header::HOST), |host| host.as_str().as_bytes()),
            ),
            path: text(request.uri().path().as_bytes()),
            user_agent: text(header(header::USER_AGENT)),
            status: CLIENT_LEFT,
            bytes: 0,
            duration_ms: 0,
            service: None,
            backend: None,
            error: None,
        };
        let log = log.map(|log| (log.clone(), Box::new(entry()), clock::nanos()));
        Self { connection, interim: None, reached: Reached::Router, has_own_limit: false, log }
    }

    /// Keeps the connection open through this much silence, as long as this request lasts.
    pub(super) fn allow_silence(&mut self, limit_ms: u64) {
        let is_first = !std::mem::replace(&mut self.has_own_limit, true);
        self.connection.activity.extend_limit(limit_ms, is_first);
    }

    /// Changes the entry, if there is an access log.
    pub(super) fn note(&mut self, change: impl FnOnce(&mut Entry)) {
        if let Some((_, entry, _)) = &mut self.log {
            change(entry);
        }
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.connection.activity.end(self.has_own_limit);
        if let Some((log, mut entry, began_at)) = self.log.take() {
            entry.duration_ms = (clock::nanos() - began_at) / 1_000_000;
            log.write(entry);
        }
    }
}

/// A request that waits for its response. It is counted when this is dropped, so also if its client leaves.
pub(super) struct Pending<'a> {
    pub(super) exchange: &'a mut Exchange,
    pub(super) outcome: Outcome<'a>,
    counters: &'a RouteCounters,
    began_at: u64,
}

impl<'a> Pending<'a> {
    pub(super) fn new(
        exchange: &'a mut Exchange,
        counters: &'a RouteCounters,
        method: Method,
        path: &'a str,
    ) -> Self {
        let outcome =
            Outcome { method, path, status: CLIENT_LEFT, reason: "The client left before the response." };
        Self { exchange, outcome, counters, began_at: clock::nanos() }
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        let micros = (clock::nanos() - self.began_at) / 1000;
        self.counters.record(&self.exchange.reached, &self.outcome, micros / 1000);
        self.counters.count(&self.exchange.reached, self.outcome.status, micros);
    }
}
