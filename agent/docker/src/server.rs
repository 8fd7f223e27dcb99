//! The HTTP server: connections, the version prefix of paths, and the headers that every response has.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use agent_build::Builder;
use agent_engine::Engine;
use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use axum::http::{self, HeaderMap, HeaderName, HeaderValue, Uri};
use axum::response::{IntoResponse, Response};
use futures::{Stream, StreamExt};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;
use tower::ServiceExt;

use crate::cluster::Cluster;
use crate::error::ApiError;
use crate::product::DOCKER_VERSION;
use crate::quotes::Unquoted;
use crate::router::{Route, Run, router};
use crate::state::{Scope, Settings, Shared};
use crate::stream::Client;
use crate::version::{self, Version};
use crate::{body, routes, unserved};

/// Further connections wait in the listener's queue.
const MAX_CONNECTIONS: usize = 1024;
/// For the headers of a request, and for an idle connection.
const HEADER_TIMEOUT: Duration = Duration::from_secs(300);

/// Serves the connections of `clients` until `shutdown` is ready, and then closes those that are open.
pub async fn serve<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    clients: impl Stream<Item = io::Result<S>>,
    engine: Engine,
    builder: Builder,
    settings: Settings,
    shutdown: impl Future<Output = ()>,
) {
    let routers = Routers::new(engine, builder, settings);
    let mut connections = JoinSet::new();
    tokio::pin!(clients, shutdown);
    loop {
        tokio::select! {
            () = &mut shutdown => return,
            Some(accepted) = clients.next(), if connections.len() < MAX_CONNECTIONS => match accepted {
                Ok(stream) => {
                    connections.spawn(connection(Box::new(stream), routers.clone()));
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

/// The routers of one socket.
#[derive(Clone)]
struct Routers {
    host: Router,
    /// Used while this host is in a cluster.
    swarm: Router,
    /// BuildKit's gRPC services. A read-only socket has none.
    grpc: Option<Router>,
    cluster: Cluster,
}

impl Routers {
    fn new(engine: Engine, builder: Builder, settings: Settings) -> Self {
        let scope = settings.scope;
        let cluster = settings.cluster.clone();
        let grpc = (scope == Scope::All).then(|| builder.routes().into_axum_router());
        let shared = Shared::new(engine, builder, settings);
        let run: Run = Arc::new(move |route: &Route, request| route.call(request, shared.clone()));
        let host = router(routes::of_host(), unserved::of_host, scope, &run);
        let swarm = router(routes::of_swarm(), unserved::of_swarm, scope, &run);
        Self { host, swarm, grpc, cluster }
    }
}

/// Serves one connection. It is boxed so that the HTTP server is compiled once for Unix sockets and TLS.
async fn connection(stream: Client, routers: Routers) {
    let service = tower::service_fn(move |request: Request<Incoming>| {
        let routers = routers.clone();
        async move { Ok::<_, Infallible>(respond(routers, request.map(Body::new)).await) }
    });
    // BuildKit's newest clients speak HTTP/2 from the first byte, without an upgrade.
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).title_case_headers(true);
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

async fn respond(routers: Routers, mut request: Request) -> Response {
    if let Some(grpc) = routers.grpc.filter(|_| is_grpc(&request)) {
        let Ok(response) = grpc.oneshot(request).await;
        return response;
    }
    let method = request.method().clone();
    let uri = request.uri().clone();
    let mut response = match split_version(&uri) {
        Ok((version, target)) => {
            let is_swarm = routes::is_swarm(target.path()) && routers.cluster.member().is_some();
            let router = if is_swarm { routers.swarm } else { routers.host };
            *request.uri_mut() = target;
            request.extensions_mut().insert(version);
            let Ok(mut response) = router.oneshot(request).await;
            crate::stream::fit_content_type(&mut response, version);
            response
        }
        Err(error) => {
            body::discard(request.into_body().into_data_stream()).await;
            error.into_response()
        }
    };
    tracing::debug!(%method, path = uri.path(), status = response.status().as_u16(), "docker API request");
    response.headers_mut().extend(standard_headers());
    response
}

fn is_grpc(request: &Request) -> bool {
    let content_type = request.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    request.version() == http::Version::HTTP_2
        && content_type.is_some_and(|content_type| content_type.starts_with("application/grpc"))
}

/// The API version of a request, and its URI without the version prefix.
fn split_version(uri: &Uri) -> Result<(Version, Uri), ApiError> {
    let (version, path) = version::split(uri.path())?;
    // Clients put container names with their leading slash into paths: /containers//web/json.
    let path = path.replace("//", "/");
    let target = match uri.query() {
        Some(query) => format!("{path}?{query}"),
        None => path,
    };
    let target = target.parse::<Uri>();
    let target = target.map_err(|error| ApiError::BadRequest(format!("path {:?}: {error}", uri.path())))?;
    Ok((version, target))
}

fn standard_headers() -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in [("ostype", "linux"), ("docker-experimental", "false")] {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    let server = format!("Docker/{DOCKER_VERSION} (linux)");
    for (name, value) in [("server", server), ("api-version", version::MAXIMUM.to_string())] {
        if let Ok(value) = HeaderValue::from_str(&value) {
            headers.insert(name, value);
        }
    }
    headers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_prefix_is_removed_and_the_query_is_kept() {
        for (uri, version, target) in [
            ("/v1.41/containers/json?all=1", "1.41", "/containers/json?all=1"),
            ("/v1.24/containers//web/json", "1.24", "/containers/web/json"),
            (
                "/images/create?fromSrc=http://files.example/a.tar",
                "1.51",
                "/images/create?fromSrc=http://files.example/a.tar",
            ),
            ("/volumes", "1.51", "/volumes"),
        ] {
            let (found, rest) = split_version(&uri.parse().unwrap()).unwrap();
            assert_eq!(format!("{found} {rest}"), format!("{version} {target}"));
        }
    }
}
