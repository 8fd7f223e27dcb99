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
pub(crate) async fn grpc(State(builder): State<Builder>, mut request: Request) -> Result<Response, ApiError> {
    let (line, response) = taken_over(&mut request)?;
    tokio::spawn(async move { line.await.map(|stream| builder.serve(Box::new(TokioIo::new(stream)))) });
    Ok(response)
}

/// `POST /session`: the client answers.
pub(crate) async fn session(
    State(builder): State<Builder>,
    mut request: Request,
) -> Result<Response, ApiError> {
    let [id, key] =
        [SESSION, SHARED_KEY].map(|name| Some(request.headers().get(name)?.to_str().ok()?.to_owned()));
    let id = id.ok_or_else(|| {
        ApiError::BadRequest("a session needs the header X-Docker-Expose-Session-Uuid".to_owned())
    })?;
    let (line, response) = taken_over(&mut request)?;
    tokio::spawn(async move {
        line.await
            .map(|stream| builder.open_session(id, key.unwrap_or_default(), Box::new(TokioIo::new(stream))))
    });
    Ok(response)
}
