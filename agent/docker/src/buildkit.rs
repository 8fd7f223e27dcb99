//! The two connections of a BuildKit client. They begin as HTTP requests, and are handed to the builder.

use agent_build::Builder;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{CONNECTION, UPGRADE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use buildkit::header::{SESSION, SHARED_KEY};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;

use crate::error::ApiError;

/// Accepts an upgrade to HTTP/2: the future connection, and the response that switches to it.
fn upgrade(request: &mut Request) -> Result<(OnUpgrade, Response), ApiError> {
    let wants = |value: &HeaderValue| value.as_bytes().eq_ignore_ascii_case(b"h2c");
    let connection = request.extensions_mut().remove::<OnUpgrade>();
    let connection = connection.filter(|_| request.headers().get(UPGRADE).is_some_and(wants));
    let connection = connection.ok_or_else(|| {
        ApiError::BadRequest("this needs the headers Connection: Upgrade and Upgrade: h2c".to_owned())
    })?;
    let mut response = (StatusCode::SWITCHING_PROTOCOLS, Body::empty()).into_response();
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    response.headers_mut().insert(UPGRADE, HeaderValue::from_static("h2c"));
    Ok((connection, response))
}

/// `POST /grpc`: the client calls the builder's gRPC services on this connection.
pub(crate) async fn grpc(State(builder): State<Builder>, mut request: Request) -> Result<Response, ApiError> {
    let (connection, response) = upgrade(&mut request)?;
    tokio::spawn(async move { connection.await.map(|stream| builder.serve(Box::new(TokioIo::new(stream)))) });
    Ok(response)
}

/// `POST /session`: the builder calls the client on this connection, for files, secrets and credentials.
pub(crate) async fn session(
    State(builder): State<Builder>,
    mut request: Request,
) -> Result<Response, ApiError> {
    let [id, key] =
        [SESSION, SHARED_KEY].map(|name| Some(request.headers().get(name)?.to_str().ok()?.to_owned()));
    let id = id.ok_or_else(|| {
        ApiError::BadRequest("a session needs the header X-Docker-Expose-Session-Uuid".to_owned())
    })?;
    let (connection, response) = upgrade(&mut request)?;
    tokio::spawn(async move {
        connection
            .await
            .map(|stream| builder.open_session(id, key.unwrap_or_default(), Box::new(TokioIo::new(stream))))
    });
    Ok(response)
}
