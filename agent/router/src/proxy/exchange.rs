//! A request in progress, from its head to the end of its response.

use std::sync::Arc;

use http::{HeaderValue, Request, header};

use super::forwarded::Origin;
use crate::access_log::{Entry, Log, text};
use crate::connection::Connection;

/// Keeps its connection from counting as idle, and writes the access log's entry when dropped.
pub(super) struct Exchange {
    pub(super) connection: Arc<Connection>,
    pub(super) began_at: u64,
    log: Option<(Log, Box<Entry>)>,
}

impl Exchange {
    pub(super) fn begin<B>(
        connection: Arc<Connection>,
        request: &Request<B>,
        origin: Origin,
        log: Option<&Log>,
    ) -> Self {
        let began_at = connection.activity.begin(request.version());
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
            status: 499,
            bytes: 0,
            duration_ms: 0,
            service: None,
            backend: None,
            error: None,
        };
        Self { connection, began_at, log: log.map(|log| (log.clone(), Box::new(entry()))) }
    }

    /// Changes the entry, if there is an access log.
    pub(super) fn note(&mut self, change: impl FnOnce(&mut Entry)) {
        if let Some((_, entry)) = &mut self.log {
            change(entry);
        }
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        let now = self.connection.activity.end();
        if let Some((log, mut entry)) = self.log.take() {
            entry.duration_ms = now - self.began_at;
            log.write(entry);
        }
    }
}
