//! BuildKit's interface, which `docker build` and `docker compose build` speak: gRPC on a connection that was HTTP before.
//!
//! A client opens two of them. On `/grpc` it asks: [`control`] is what everybody can, [`gateway`] what only a client that carries out
//! a build itself needs, as `buildx` does. On `/session` it answers: [`session`] asks it for files of the context ([`files`]), for
//! credentials and for secrets, and gets results as files ([`send`]). What both know of a build is a [`job`]. The Dockerfile is ours to read, whatever `# syntax=` it names.

mod contexts;
mod control;
mod export;
mod files;
mod gateway;
mod job;
pub(crate) mod older;
mod send;
mod session;

use std::convert::Infallible;

use agent_engine::Engine;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{CONNECTION, UPGRADE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bollard_buildkit_proto::moby::buildkit::v1::control_server::ControlServer;
use bollard_buildkit_proto::moby::buildkit::v1::frontend::llb_bridge_server::LlbBridgeServer;
use hyper::server::conn::http2;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use tonic::service::Routes;
use tower::ServiceExt as _;

use crate::error::ApiError;
use contexts::Contexts;
pub(crate) use job::Jobs;
pub(crate) use session::Sessions;

/// The most that one message may have: definitions of programs that are no Dockerfile among them.
const MESSAGE: usize = 64 << 20;

/// What its calls share.
#[derive(Debug, Clone)]
pub(crate) struct BuildKit {
    engine: Engine,
    jobs: Jobs,
    sessions: Sessions,
    contexts: Contexts,
}

impl BuildKit {
    pub(crate) fn new(engine: Engine) -> Self {
        Self { engine, jobs: Jobs::default(), sessions: Sessions::default(), contexts: Contexts::default() }
    }

    /// Its services, for a connection that speaks gRPC.
    pub(crate) fn routes(&self) -> axum::Router {
        let control = ControlServer::new(self.clone()).max_decoding_message_size(MESSAGE);
        let bridge = LlbBridgeServer::new(self.clone()).max_decoding_message_size(MESSAGE);
        Routes::new(control).add_service(bridge).into_axum_router()
    }
}

/// The connection of a request that asks to go on with HTTP/2, and the answer that allows it.
fn taken_over(request: &mut Request) -> Result<(OnUpgrade, Response), ApiError> {
    let wants = |value: &HeaderValue| value.as_bytes().eq_ignore_ascii_case(b"h2c");
    let line = request.extensions_mut().remove::<OnUpgrade>();
    let line = line.filter(|_| request.headers().get(UPGRADE).is_some_and(wants));
    let line = line.ok_or_else(|| {
        ApiError::BadRequest("this needs the headers Connection: Upgrade and Upgrade: h2c".to_owned())
    })?;
    let mut response = (StatusCode::SWITCHING_PROTOCOLS, Body::empty()).into_response();
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    response.headers_mut().insert(UPGRADE, HeaderValue::from_static("h2c"));
    Ok((line, response))
}

/// `POST /grpc`: the client asks.
pub(crate) async fn grpc(State(kit): State<BuildKit>, mut request: Request) -> Result<Response, ApiError> {
    let (line, response) = taken_over(&mut request)?;
    tokio::spawn(async move {
        let Ok(stream) = line.await else { return };
        let routes = kit.routes();
        let service = tower::service_fn(move |request: hyper::Request<hyper::body::Incoming>| {
            let routes = routes.clone();
            async move {
                let Ok(response) = routes.oneshot(request.map(Body::new)).await;
                Ok::<_, Infallible>(response)
            }
        });
        let stream = TokioIo::new(TokioIo::new(stream));
        let served = http2::Builder::new(TokioExecutor::new())
            .serve_connection(stream, TowerToHyperService::new(service));
        if let Err(error) = served.await {
            tracing::debug!(%error, "a client of BuildKit's left");
        }
    });
    Ok(response)
}

/// `POST /session`: the client answers.
pub(crate) async fn session(State(kit): State<BuildKit>, mut request: Request) -> Result<Response, ApiError> {
    let id = request.headers().get("x-docker-expose-session-uuid").and_then(|value| value.to_str().ok());
    let id = id.ok_or_else(|| {
        ApiError::BadRequest("a session needs the header X-Docker-Expose-Session-Uuid".to_owned())
    })?;
    let id = id.to_owned();
    let key =
        request.headers().get("x-docker-expose-session-sharedkey").and_then(|value| value.to_str().ok());
    let key = key.unwrap_or_default().to_owned();
    let (line, response) = taken_over(&mut request)?;
    tokio::spawn(async move {
        if let Ok(stream) = line.await {
            kit.sessions.open(id, key, stream).await;
        }
    });
    Ok(response)
}
