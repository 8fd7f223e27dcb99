//! The dashboard's listener: HTTP/1.1 over TLS, with the certificate that the cluster has for its host name.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use controller_base::clock::clock;
use controller_core::object::dashboard::DashboardUrl;
use controller_core::routes::certificates;
use controller_routes::certificates::open_key;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use crate::Context;

/// Further connections wait to be accepted. WebSockets, which need a login, do not count.
const MAX_CONNECTIONS: usize = 256;
/// For the handshake, and for each request's head.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Then a connection takes no more requests, and the last one has as long again.
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(120);
const MAX_HEAD_BYTES: usize = 64 << 10;

pub(super) async fn serve(listener: TcpListener, context: &Context, url: DashboardUrl, pages: Router) {
    let mut connections = JoinSet::new();
    let mut version = None;
    let mut tls = None;
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() >= MAX_CONNECTIONS {
            connections.join_next().await;
        }
        let Ok((tcp, _)) = listener.accept().await else {
            // Out of descriptors, most likely: some will close.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let current = context.store.state().routing_version();
        if version.replace(current) != Some(current) {
            tls = acceptor(context, &url);
        }
        if let Some(tls) = &tls {
            connections.spawn(answer(tls.clone(), tcp, pages.clone()));
        }
    }
}

/// `None` until the leader has reserved the host name and issued its first certificate.
fn acceptor(context: &Context, url: &DashboardUrl) -> Option<TlsAcceptor> {
    let state = context.store.state();
    state.dashboards().get(url.host.as_str())?;
    let (name, issued) =
        certificates::hosts(&state, clock()).iter().find(|host| host.name == url.host)?.served()?;
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(issued.pair.chain.as_bytes()).collect();
    let key = PrivateKeyDer::from_pem_slice(&open_key(&context.ca, name, &issued.pair.key)?).ok()?;
    let builder = ServerConfig::builder_with_provider(Arc::new(tls_provider::ring()));
    let builder = builder.with_safe_default_protocol_versions().ok()?.with_no_client_auth();
    Some(Arc::new(builder.with_single_cert(chain.ok()?, key).ok()?).into())
}

/// A client that is too slow, or hangs up, gets no response.
async fn answer(tls: TlsAcceptor, tcp: TcpStream, pages: Router) -> Option<()> {
    tcp.set_nodelay(true).ok()?;
    let stream = timeout(READ_TIMEOUT, tls.accept(tcp)).await.ok()?.ok()?;
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(READ_TIMEOUT).max_buf_size(MAX_HEAD_BYTES);
    let connection = http.serve_connection(TokioIo::new(stream), TowerToHyperService::new(pages));
    let mut connection = std::pin::pin!(connection.with_upgrades());
    if timeout(MAX_CONNECTION_AGE, &mut connection).await.is_err() {
        connection.as_mut().graceful_shutdown();
        timeout(MAX_CONNECTION_AGE, connection).await.ok()?.ok()?;
    }
    Some(())
}
