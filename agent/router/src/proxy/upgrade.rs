//! Upgrades to another protocol, such as WebSocket, after which the router only copies bytes.

use std::sync::Arc;

use http::{HeaderMap, HeaderValue, Request, Response, Version, header};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;

use super::download::FromTask;
use super::headers::{has_token, items, strip};
use crate::connection::Connection;
use crate::counter::Counted;
use crate::error::Page;
use crate::load::InFlight;

/// A client's wish to upgrade.
pub(super) struct Upgrade {
    protocols: HeaderValue,
    client: OnUpgrade,
}

/// After an upgrade to another HTTP or to TLS, a client's requests would bypass the routes and their authentication.
fn may_pass(protocol: &[u8]) -> bool {
    let name = protocol.split(|byte| !byte.is_ascii_alphanumeric()).next().unwrap_or_default();
    let is_http =
        ["", "h2", "h2c", "http", "tls"].iter().any(|http| name.eq_ignore_ascii_case(http.as_bytes()));
    !is_http && protocol.iter().all(u8::is_ascii_graphic)
}

fn announce(headers: &mut HeaderMap, protocols: HeaderValue) {
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, protocols);
}

impl Upgrade {
    pub(super) fn of<B>(request: &mut Request<B>) -> Option<Self> {
        let headers = request.headers();
        if request.version() != Version::HTTP_11 || !has_token(headers, &header::CONNECTION, "upgrade") {
            return None;
        }
        let protocols: Vec<_> =
            items(headers, &header::UPGRADE, b',').filter(|name| may_pass(name)).collect();
        let protocols = HeaderValue::from_bytes(&protocols.join(&b", "[..])).ok()?;
        (!protocols.is_empty()).then(|| Self { protocols, client: hyper::upgrade::on(request) })
    }

    /// Adds the wish to the headers for a task.
    pub(super) fn offer(&self, headers: &mut HeaderMap) {
        announce(headers, self.protocols.clone());
    }

    /// Joins the two connections after a 101, if the task has chosen a protocol that was offered.
    pub(super) fn accept(
        self,
        response: &mut Response<FromTask>,
        connection: Arc<Connection>,
    ) -> Result<(), Page> {
        let is_offered = |chosen: &HeaderValue| {
            let mut offered = self.protocols.as_bytes().split(|&byte| byte == b',');
            offered.any(|name| name.trim_ascii().eq_ignore_ascii_case(chosen.as_bytes()))
        };
        let chosen = response.headers().get(header::UPGRADE).cloned().filter(is_offered);
        let chosen = chosen.ok_or(Page::BackendFailed)?;
        strip(response.headers_mut(), |_| false);
        announce(response.headers_mut(), chosen);
        let in_flight = response.body_mut().in_flight.take();
        let open = response.body_mut().open.take();
        tokio::spawn(tunnel(self.client, hyper::upgrade::on(response), connection, in_flight, open));
        Ok(())
    }
}

/// Copies bytes both ways until they end, or the time for draining does.
async fn tunnel(
    client: OnUpgrade,
    backend: OnUpgrade,
    connection: Arc<Connection>,
    _in_flight: Option<Box<InFlight>>,
    _open: Option<Counted>,
) {
    let copy = async {
        let (client, backend) = tokio::try_join!(client, backend).ok()?;
        tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(backend)).await.ok()
    };

    tokio::select! {
        _ = copy => {}
        () = connection.drained() => {}
    }
}
