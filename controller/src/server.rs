//! Wires the features together: gives each the handles that it needs, runs their loops, and serves their gRPC services on
//! one TLS listener.

use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use controller_access::caller::CallerLayer;
use controller_access::dashboard::LoginApi;
use controller_base::closing::{Closing, GRACE};
use controller_base::ids::SharedIds;
use controller_base::systemd;
use controller_ca::node_client::NodeClients;
use controller_ca::tls::{self, Limits, OwnCertificate, TlsError};
use controller_ca::{Ca, CaError};
use controller_consensus::own::Own;
use controller_consensus::store::Store;
use controller_core::NetworkPools;
use controller_monitoring::usage::Usage;
use controller_overlay::node_health;
use controller_routes::certificates;
use controller_services::leader::LeaderHandle;
use controller_services::steering::Steering;
use futures::stream::{FuturesUnordered, StreamExt as _};
use proto::v1;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::transport::Server;

use crate::control::ControlApi;

pub use controller_access::dashboard::DashboardListener;

/// Calls at a time on one connection: another controller passes on those of many.
const MAX_STREAMS: u32 = 8192;
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Why the server ended, or never began.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// No TLS.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The administrator's bundle could not be written.
    #[error(transparent)]
    Ca(#[from] CaError),
    /// HTTP/2 or the listener failed.
    #[error("the gRPC server failed: {0}")]
    Transport(#[from] tonic::transport::Error),
}

/// The handles and settings that the server needs.
#[derive(Debug)]
pub struct Services {
    /// State, and proposals to change it.
    pub store: Store,
    /// Where agents' heartbeats and reports go.
    pub leader: LeaderHandle,
    /// Issues certificates.
    pub ca: Ca,
    /// New ids.
    pub ids: SharedIds,
    /// Where the administrator's bundle is kept; `None` writes none.
    pub admin_dir: Option<PathBuf>,
    /// How much callers may hold open.
    pub limits: Limits,
    /// Where networks get the ranges from that nobody names.
    pub pools: NetworkPools,
    /// Who this controller is among the others.
    pub own: Own,
    /// The program that publishes the DNS records of ACME challenges.
    pub acme_dns_hook: Option<PathBuf>,
    /// Where past events and usage are kept.
    pub history_dir: PathBuf,
    /// Where Prometheus scrapes this controller.
    pub metrics: Option<TcpListener>,
    /// Where browsers reach it.
    pub dashboard: Option<DashboardListener>,
}

/// Serves until `shutdown` resolves; then open calls are told, and what has not
/// ended two seconds later is cut off.
///
/// # Errors
/// When TLS cannot be set up, the administrator's bundle cannot be written, or
/// the transport fails.
#[expect(clippy::too_many_lines, reason = "shows in one place which feature gets which handles")]
pub async fn serve(
    listener: TcpListener,
    services: Services,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServerError> {
    let Services {
        store,
        leader,
        ca,
        ids,
        admin_dir,
        limits,
        pools,
        own,
        acme_dns_hook,
        history_dir,
        metrics,
        dashboard,
    } = services;
    let pools = Arc::new(pools);
    let at = SystemTime::now();
    ca.follow(|| store.state())?;
    let certificate = OwnCertificate::issue(&ca, &store.status().id.to_string(), at)?;
    if let Some(dir) = &admin_dir {
        ca.ensure_admin_bundle(dir, at)?;
    }
    // Whoever started it reads that bundle next. It does not wait for a leader: the other controllers may be about to be started.
    systemd::ready();
    let nodes = NodeClients::new(tls::client_config(&ca, Arc::clone(&certificate))?, ca.cluster_id());
    let controllers = nodes.another(None);
    let nodes = nodes.another(Some(store.clone()));
    let absent_nodes = nodes.with_tls(tls::client_config_for_absent_nodes(&ca, Arc::clone(&certificate))?);
    let server_config = tls::server_config(&ca, Arc::clone(&certificate))?;
    let incoming = tls::incoming(listener, server_config, ca.clone(), limits);
    let (close, closing) = watch::channel(false);
    let challenges = certificates::Acknowledgements::default();
    let closing = Closing(closing);
    let observations = node_health::Observations::default();

    let authority = controller_ca::Context {
        store: store.clone(),
        ca: ca.clone(),
        ids: ids.clone(),
        nodes: nodes.clone(),
    };
    let routing = controller_routes::Context {
        store: store.clone(),
        ca: ca.clone(),
        nodes: nodes.clone(),
        challenges: challenges.clone(),
    };
    let registry =
        controller_registry::Context { store: store.clone(), ca: ca.clone(), nodes: nodes.clone() };
    let volumes = controller_volumes::Context {
        store: store.clone(),
        ca: ca.clone(),
        ids: ids.clone(),
        nodes: nodes.clone(),
        backup_lock: Arc::default(),
        state_backup_error: Arc::default(),
    };
    let overlay = controller_overlay::Context {
        store: store.clone(),
        ids: ids.clone(),
        pools: pools.clone(),
        nodes: nodes.clone(),
        absent_nodes,
        own: own.clone(),
        observations: observations.clone(),
        other_copy: Arc::default(),
    };
    let membership = controller_membership::Context {
        pools: pools.clone(),
        store: store.clone(),
        ca: ca.clone(),
        controllers: controllers.clone(),
        own: own.clone(),
        observations: observations.clone(),
        closing: closing.clone(),
    };
    let services = controller_services::Context {
        store: store.clone(),
        ca: ca.clone(),
        ids: ids.clone(),
        nodes: nodes.clone(),
        pools: pools.clone(),
        registry: registry.clone(),
        volumes: volumes.clone(),
        steering: Steering::default(),
        follow_problems: Arc::default(),
        closing: closing.clone(),
    };
    let git = controller_git::Context {
        store: store.clone(),
        ca: ca.clone(),
        ids: ids.clone(),
        nodes: nodes.clone(),
        controllers: controllers.clone(),
        signals: Arc::default(),
    };
    let clones = controller_dispatch::Clones::default();
    let monitoring = controller_monitoring::Context {
        store: store.clone(),
        ca: ca.clone(),
        nodes: nodes.clone(),
        controllers: controllers.clone(),
        observations: observations.clone(),
        observers: vec![
            Arc::new(services.clone()),
            Arc::new(git.clone()),
            Arc::new(volumes.clone()),
            Arc::new(overlay.clone()),
            Arc::new(clones.clone()),
        ],
        usage: Usage::open(&history_dir.join("usage")),
        events: watch::Sender::default(),
        receiver_errors: Arc::default(),
        closing: closing.clone(),
    };
    let dispatch = controller_dispatch::Context {
        store: store.clone(),
        ca: ca.clone(),
        nodes: nodes.clone(),
        leader: leader.clone(),
        observations: observations.clone(),
        clones,
        challenges: challenges.clone(),
        usage: monitoring.usage.clone(),
        volumes: volumes.clone(),
        closing: closing.clone(),
    };
    let access = controller_access::Context {
        store: store.clone(),
        ca: ca.clone(),
        ids: ids.clone(),
        nodes: nodes.clone(),
        controllers: controllers.clone(),
        observations: observations.clone(),
        closing: closing.clone(),
    };

    let features = [
        controller_ca::feature(&authority, certificate, admin_dir),
        controller_routes::feature(&routing, acme_dns_hook),
        controller_registry::feature(&registry),
        controller_volumes::feature(&volumes),
        controller_overlay::feature(&overlay),
        controller_membership::feature(&membership),
        controller_services::feature(&services),
        controller_git::feature(&git),
        controller_monitoring::feature(&monitoring, &history_dir, metrics),
        controller_dispatch::feature(&dispatch),
        controller_access::feature(&access),
    ];

    let logins = LoginApi::new(access.clone(), dashboard.as_ref().map(|dashboard| dashboard.url.clone()));
    let control = v1::control_server::service(ControlApi { membership, monitoring, overlay, services });
    let routes = logins.add_to(proto::reflection::add_to(control.into(), v1::Daemon::Controller));
    let routes = proto::routes(routes, features.iter().flat_map(|feature| feature.services.clone()));
    let loops = features.into_iter().flat_map(|feature| feature.loops);
    let mut loops: FuturesUnordered<_> = loops.map(|work| work.run(store.clone())).collect();
    let dashboard = Box::pin(controller_access::dashboard::run(
        dashboard,
        logins,
        routes.clone(),
        controller_git::webhook::router(git),
    ));
    let server = Server::builder()
        .layer(CallerLayer)
        .layer(controller_access::layers(&access))
        .max_concurrent_streams(MAX_STREAMS)
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .http2_keepalive_timeout(Some(KEEP_ALIVE))
        .add_routes(routes)
        .serve_with_incoming_shutdown(incoming, async move { closing.closed().await });
    let mut server = std::pin::pin!(server);
    tokio::select! {
        result = &mut server => return Ok(result?),
        () = shutdown => {}
        _ = loops.next() => {}
        () = dashboard => {}
    }
    close.send_replace(true);
    let Ok(result) = timeout(GRACE, server).await else {
        tracing::info!("cancelled calls that were still open at the shutdown timeout");
        return Ok(());
    };
    Ok(result?)
}
