//! The server: one router, reached with or without a version in the path, and
//! what every answer has in common.

use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::time::Duration;

use agent_build::Builder;
use agent_engine::Engine;
use axum::Router;
use axum::body::{Body, BodyDataStream};
use axum::extract::{FromRef, Request};
use axum::http::header::CONTENT_TYPE;
use axum::http::{self, HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post};
use futures::{Stream, StreamExt};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;
use tower::ServiceExt;

use crate::container::rows::Rows;
use crate::error::ApiError;
use crate::exec::{self, Execs};
use crate::quotes::Unquoted;
use crate::swarm::{self, Cluster};
use crate::version::Version;
use crate::{
    archive, attach, build, buildkit, commit, container, create, events, image, lifecycle, network, registry,
    stats, system, top, transfer, version, volume,
};

/// Most connections at a time; further ones wait in the listener's queue.
const CONNECTIONS: usize = 1024;
/// The time for the head of a request, and for a connection without one.
const HEAD: Duration = Duration::from_secs(300);
/// The time for the body of a request that is refused whatever it says.
const DISCARD: Duration = Duration::from_secs(10);

/// What clients may do by one socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Everything, which is as good as being root on the host.
    All,
    /// See what is there and follow it; no files, and no way into a container.
    Read,
}

/// How clients are served.
#[derive(Debug, Clone)]
pub struct Settings {
    /// What they may do.
    pub scope: Scope,
    /// The log driver of containers that are made without naming one.
    pub log_driver: String,
    /// Whether setuid programs are kept from gaining privileges in containers that do not say.
    pub no_new_privileges: bool,
    /// What the Swarm API works on, once this host is in a cluster.
    pub cluster: Cluster,
}

impl Scope {
    fn admits(self, method: &Method, path: &str) -> bool {
        let looks = [Method::GET, Method::HEAD, Method::OPTIONS].contains(method);
        let takes = ["/archive", "/attach/ws", "/export", "/get"].iter().any(|end| path.ends_with(end));
        self == Self::All || looks && !takes
    }
}

/// A client's connection of any kind. Behind this trait the HTTP server is compiled once, not once for each kind.
trait Connection: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Connection for S {}

/// Serves the connections of `clients` until `shutdown` is ready; open ones then end.
pub async fn serve<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    clients: impl Stream<Item = io::Result<S>>,
    engine: Engine,
    builder: Builder,
    settings: Settings,
    shutdown: impl Future<Output = ()>,
) {
    let scope = settings.scope;
    let router = router(engine, builder, settings);
    let mut connections = JoinSet::new();
    tokio::pin!(clients, shutdown);
    loop {
        tokio::select! {
            () = &mut shutdown => return,
            Some(accepted) = clients.next(), if connections.len() < CONNECTIONS => match accepted {
                Ok(stream) => {
                    connections.spawn(connection(Box::new(stream), router.clone(), scope));
                }
                Err(error) => {
                    tracing::warn!(%error, "the docker socket cannot accept a connection");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

/// What the handlers work on; each takes the part that it needs.
#[derive(Debug, Clone)]
struct Parts {
    engine: Engine,
    execs: Execs,
    rows: Rows,
    settings: Settings,
    builder: Builder,
}

impl FromRef<Parts> for Builder {
    fn from_ref(parts: &Parts) -> Self {
        parts.builder.clone()
    }
}

impl FromRef<Parts> for Engine {
    fn from_ref(parts: &Parts) -> Self {
        parts.engine.clone()
    }
}

impl FromRef<Parts> for Settings {
    fn from_ref(parts: &Parts) -> Self {
        parts.settings.clone()
    }
}

impl FromRef<Parts> for Cluster {
    fn from_ref(parts: &Parts) -> Self {
        parts.settings.cluster.clone()
    }
}

impl FromRef<Parts> for Rows {
    fn from_ref(parts: &Parts) -> Self {
        parts.rows.clone()
    }
}

impl FromRef<Parts> for Execs {
    fn from_ref(parts: &Parts) -> Self {
        parts.execs.clone()
    }
}

fn containers() -> Router<Parts> {
    Router::new()
        .route("/containers/json", get(container::list))
        .route("/containers/create", post(create::create))
        .route("/containers/prune", post(lifecycle::prune))
        .route("/containers/{name}", delete(lifecycle::remove))
        .route("/containers/{name}/{alias}", delete(lifecycle::unlink).fallback(unserved))
        .route("/containers/{name}/json", get(container::inspect))
        .route("/containers/{name}/start", post(lifecycle::start))
        .route("/containers/{name}/stop", post(lifecycle::stop))
        .route("/containers/{name}/restart", post(lifecycle::restart))
        .route("/containers/{name}/kill", post(lifecycle::kill))
        .route("/containers/{name}/pause", post(lifecycle::pause))
        .route("/containers/{name}/unpause", post(lifecycle::unpause))
        .route("/containers/{name}/rename", post(lifecycle::rename))
        .route("/containers/{name}/resize", post(lifecycle::resize))
        .route("/containers/{name}/update", post(lifecycle::update))
        .route("/containers/{name}/wait", post(lifecycle::wait))
        .route("/containers/{name}/top", get(top::top))
        .route("/containers/{name}/attach", post(attach::attach))
        .route("/containers/{name}/attach/ws", get(attach::websocket))
        .route("/containers/{name}/archive", get(archive::read).head(archive::stat).put(archive::write))
        .route("/containers/{name}/changes", get(archive::changes))
        .route("/containers/{name}/export", get(archive::export))
        .route("/containers/{name}/stats", get(stats::stats))
        .route("/containers/{name}/logs", get(attach::logs))
        .route("/containers/{name}/exec", post(exec::create))
        .route("/exec/{id}/start", post(exec::start))
        .route("/exec/{id}/json", get(exec::inspect))
        .route("/exec/{id}/resize", post(exec::resize))
}

/// What answers.
#[derive(Clone)]
struct Routers {
    host: Router,
    /// On connections that are gRPC from the beginning.
    grpc: Router,
    /// Only while this host is in the cluster.
    swarm: Router,
    cluster: Cluster,
}

fn router(engine: Engine, builder: Builder, settings: Settings) -> Routers {
    let cluster = settings.cluster.clone();
    let host_network = engine.network("host").map_or_else(|_| "host".to_owned(), |network| network.id);
    let swarm = swarm::router(cluster.clone(), settings.scope, host_network);
    let grpc = builder.routes().into_axum_router();
    let host = Router::new()
        .route("/_ping", get(system::ping))
        .route("/version", get(system::version))
        .route("/info", get(system::info))
        .route("/images/json", get(image::list))
        .route("/images/get", get(image::archive::get))
        .route("/images/load", post(image::archive::load))
        .route("/images/create", post(image::archive::create))
        .route("/images/prune", post(image::prune))
        .route("/images/search", get(registry::search))
        .route("/images/{*path}", get(image::one::get).post(image::one::post).delete(image::one::delete))
        .route("/system/df", get(system::usage::df))
        .route("/events", get(events::events))
        .route("/networks", get(network::list))
        .route("/networks/", get(network::list))
        .route("/networks/create", post(network::create))
        .route("/networks/prune", post(network::prune))
        .route("/networks/{name}", get(network::inspect).delete(network::remove))
        .route("/networks/{name}/connect", post(network::connect))
        .route("/networks/{name}/disconnect", post(network::disconnect))
        .route("/volumes", get(volume::list))
        .route("/volumes/create", post(volume::create))
        .route("/volumes/prune", post(volume::prune))
        .route("/volumes/{name}", get(volume::inspect).delete(volume::remove))
        .route("/auth", post(transfer::auth))
        .route("/build", post(build::build))
        .route("/grpc", post(buildkit::grpc))
        .route("/session", post(buildkit::session))
        .route("/build/cancel", post(build::cancel))
        .route("/build/prune", post(system::usage::prune_builds))
        .route("/commit", post(commit::commit))
        .route("/distribution/{*path}", get(registry::distribution))
        .route("/plugins", get(system::plugins))
        .route("/plugins/{name}/json", get(system::plugin))
        .merge(containers())
        .fallback(unserved)
        .method_not_allowed_fallback(unknown)
        .with_state(Parts { builder, engine, execs: Execs::default(), rows: Rows::default(), settings });
    Routers { host, grpc, swarm, cluster }
}

/// What calls begin with that Docker has and this engine has not. Its client takes "not found" for a missing container or image,
/// and would say that instead.
const ABSENT: [&str; 3] = ["debug", "plugins", "swarm"];
/// What there is only where Docker's swarm is.
const SWARM: [&str; 5] = ["configs", "nodes", "secrets", "services", "tasks"];

/// A path that is not served: Docker's clients read "not supported" as such, and what they get of an engine without a swarm.
async fn unserved(method: Method, uri: Uri, body: Body) -> Response {
    discard(body.into_data_stream()).await;
    if method == Method::OPTIONS {
        return StatusCode::OK.into_response();
    }
    let words: Vec<&str> = uri.path().split('/').skip(1).collect();
    let family = words.first().copied().unwrap_or_default();
    let refusal = match words[..] {
        ["swarm", "leave"] => ApiError::NoSwarm("This node is not part of a swarm"),
        ["swarm"] => ApiError::NoSwarm(NO_MANAGER),
        _ if SWARM.contains(&family) => ApiError::NoSwarm(NO_MANAGER),
        ["plugins", name, "enable" | "disable" | "push" | "set" | "upgrade"] => {
            ApiError::NoSuchPlugin(name.to_owned())
        }
        ["plugins", name] if method == Method::DELETE => ApiError::NoSuchPlugin(name.to_owned()),
        ["containers", _, "checkpoints", ..] => ApiError::NotSupported(format!("{method} {}", uri.path())),
        _ if ABSENT.contains(&family) => ApiError::NotSupported(format!("{method} {}", uri.path())),
        _ => ApiError::NoSuchPage,
    };
    refusal.into_response()
}

const NO_MANAGER: &str = "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node \
                          to swarm and try again.";

/// Docker knows no "method not allowed", and lets anyone ask for options.
pub(crate) async fn unknown(method: Method, body: Body) -> Response {
    discard(body.into_data_stream()).await;
    if method == Method::OPTIONS {
        StatusCode::OK.into_response()
    } else {
        ApiError::NoSuchPage.into_response()
    }
}

/// Reads a body to its end. A connection that closes on a client still sending
/// shows it a broken pipe, and never the answer.
pub(crate) async fn discard(mut pieces: BodyDataStream) {
    let read = async { while let Some(Ok(_)) = pieces.next().await {} };
    if tokio::time::timeout(DISCARD, read).await.is_err() {
        tracing::debug!("the body of a refused request did not end in time");
    }
}

async fn connection(stream: Box<dyn Connection>, router: Routers, scope: Scope) {
    let service = tower::service_fn(move |request: Request<Incoming>| {
        let router = router.clone();
        async move { Ok::<_, Infallible>(answer(router, scope, request.map(Body::new)).await) }
    });
    // HTTP/2 is for BuildKit's newest clients, which do not ask whether they may go on with it.
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HEAD).title_case_headers(true);
    let served = builder
        .serve_connection_with_upgrades(
            TokioIo::new(Unquoted::new(stream)),
            TowerToHyperService::new(service),
        )
        .await;
    if let Err(error) = served {
        tracing::debug!(%error, "a docker client's connection broke");
    }
}

/// Answers one request, with what every answer carries.
async fn answer(routers: Routers, scope: Scope, request: Request) -> Response {
    let method = request.method().clone();
    let uri = request.uri().clone();
    let mut response = match unversioned(&uri) {
        Ok((_, target)) if !scope.admits(&method, target.path()) => {
            discard(request.into_body().into_data_stream()).await;
            let rule = "this socket is read-only; use this host's read-write socket to make changes";
            ApiError::Forbidden(rule.to_owned()).into_response()
        }
        Ok(_) if is_grpc(&request) => {
            let Ok(response) = routers.grpc.oneshot(request).await;
            return response;
        }
        Ok((version, target)) => {
            let is_of_cluster = swarm::serves(target.path()) && routers.cluster.member().is_some();
            let router = if is_of_cluster { routers.swarm } else { routers.host };
            let mut request = request;
            *request.uri_mut() = target;
            request.extensions_mut().insert(version);
            let Ok(response) = router.oneshot(request).await;
            response
        }
        Err(refusal) => {
            discard(request.into_body().into_data_stream()).await;
            refusal.into_response()
        }
    };
    tracing::debug!(%method, path = uri.path(), status = response.status().as_u16(), "docker API request");
    response.headers_mut().extend(common());
    response
}

/// A call of BuildKit's, on a connection that was HTTP/2 from the beginning.
fn is_grpc(request: &Request) -> bool {
    let kind = request.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    request.version() == http::Version::HTTP_2
        && kind.is_some_and(|kind| kind.starts_with("application/grpc"))
}

/// What is asked for, with a version that is spoken taken off its path.
fn unversioned(asked: &Uri) -> Result<(Version, Uri), ApiError> {
    let (version, path) = version::split(asked.path())?;
    // Clients put names such as "/web" into paths as they are.
    let path = path.replace("//", "/");
    let target = match asked.query() {
        Some(query) => format!("{path}?{query}"),
        None => path,
    };
    let target = target.parse::<Uri>();
    let target = target.map_err(|error| ApiError::BadRequest(format!("path {:?}: {error}", asked.path())))?;
    Ok((version, target))
}

fn common() -> HeaderMap {
    let server = concat!("Docker/", env!("CARGO_PKG_VERSION"), " (linux)");
    let mut headers = HeaderMap::new();
    for (name, value) in [("ostype", "linux"), ("docker-experimental", "false"), ("server", server)] {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    if let Ok(version) = HeaderValue::from_str(&version::MAXIMUM.to_string()) {
        headers.insert("api-version", version);
    }
    headers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_for_looking_gives_no_power() {
        let admits = |method, path| Scope::Read.admits(&method, path);
        for path in
            ["/containers/json", "/containers/a/json", "/containers/a/logs", "/events", "/containers/a/stats"]
        {
            assert!(admits(Method::GET, path), "{path}");
        }
        for (method, path) in [
            (Method::POST, "/containers/create"),
            (Method::DELETE, "/containers/a"),
            (Method::PUT, "/containers/a/archive"),
            (Method::GET, "/containers/a/archive"),
            (Method::HEAD, "/containers/a/archive"),
            (Method::GET, "/containers/a/export"),
            (Method::GET, "/containers/a/attach/ws"),
            (Method::GET, "/images/get"),
        ] {
            assert!(!admits(method, path), "{path}");
            assert!(Scope::All.admits(&Method::POST, path));
        }
    }
}
