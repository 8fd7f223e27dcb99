//! `POST /build`. The answer is a stream of JSON lines, failures included, since the status has gone out by then.
//!
//! A classic client sends its context as the body. With `version=2` (BuildKit in Docker 18.09 to 22) it has a session.

mod request;

use std::collections::HashMap;

use agent_build::{Builder, Classic, Error};
use agent_engine::Engine;
use agent_engine::image::Reference;
use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use buildkit::control::{SolveRequest, VertexLog};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use serde_json::{Value, json};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use crate::body::{discard, upload};
use crate::credentials;
use crate::error::ApiError;
use crate::query::{Params, flag, text};

type Metadata = HashMap<String, String>;

pub(crate) async fn build(
    State(engine): State<Engine>,
    State(builder): State<Builder>,
    params: Params,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let request = request::read(&params);
    let has_session = text(&params, "version") == Some("2");
    let quiet = flag(&params, "q");
    let context =
        if !has_session && request.as_ref().is_ok_and(|it| !it.frontend_attrs.contains_key("context")) {
            let building = engine.building();
            Some((upload(body, async |archive| building.take_in(archive).await).await?, building))
        } else {
            discard(body.into_data_stream()).await;
            None
        };
    if has_session {
        return Ok(with_session(builder, request?, quiet));
    }
    let refusal = |error: Error| match error.root() {
        Error::DockerfileNotFound { name } => {
            ApiError::BadRequest(format!("Cannot locate specified Dockerfile: {name}"))
        }
        _ => ApiError::BadRequest(Status::from(error).message().to_owned()),
    };
    let classic =
        Classic::new(&builder, request?, context, credentials::of_builds(&headers)).await.map_err(refusal)?;
    let logs = classic
        .progress()
        .flat_map(move |event| stream::iter(event.ok().filter(|_| !quiet).unwrap_or_default().logs));
    Ok(respond(
        logs.map(|log| output(&log)).boxed(),
        classic.run().map(move |outcome| summary(outcome, quiet)).boxed(),
    ))
}

/// `POST /build/cancel`: a build ends with its connection.
pub(crate) async fn cancel() {}

fn with_session(builder: Builder, request: SolveRequest, quiet: bool) -> Response {
    let follower = builder.clone();
    let id = request.r#ref.clone();
    let events = stream::once(async move { follower.progress(&id).await }).try_flatten();
    let trace = events.map(|event| json!({"id": "moby.buildkit.trace", "aux": BASE64_STANDARD.encode(event.unwrap_or_default().encode_to_vec())}));
    let work = async move {
        match builder.build(request).await.map(|mut metadata| metadata.remove("containerimage.digest")) {
            Ok(Some(id)) => quiet
                .then(|| line(&id))
                .into_iter()
                .chain([json!({"id": "moby.image.id", "aux": {"ID": id}})])
                .collect(),
            Ok(None) => Vec::new(),
            Err(error) => vec![failure(Status::from(error).message())],
        }
    };
    respond(trace.boxed(), work.boxed())
}

/// The lines of `progress`, then those of `work`, which is cancelled when the client leaves.
fn respond(progress: BoxStream<'static, Value>, work: BoxFuture<'static, Vec<Value>>) -> Response {
    let last = AbortOnDropHandle::new(tokio::spawn(work))
        .map(|lines| stream::iter(lines.unwrap_or_else(|error| vec![failure(&error.to_string())])));
    let lines = progress
        .chain(last.flatten_stream())
        .map(|line| Ok::<_, std::convert::Infallible>(format!("{line}\r\n")));
    ([(CONTENT_TYPE, "application/json")], Body::from_stream(lines)).into_response()
}

fn line(text: &str) -> Value {
    json!({"stream": format!("{text}\n")})
}

fn failure(message: &str) -> Value {
    json!({"errorDetail": {"message": message}, "error": message})
}

/// Standard error is red, as with Docker.
fn output(log: &VertexLog) -> Value {
    let text = String::from_utf8_lossy(&log.msg);
    json!({"stream": if log.stream == 2 { format!("\x1b[91m{text}\x1b[0m") } else { text.into() }})
}

/// The last lines of a classic build. Clients match on their words.
fn summary(outcome: Result<Metadata, Error>, quiet: bool) -> Vec<Value> {
    let [id, names] = match outcome {
        Ok(mut metadata) => {
            ["containerimage.digest", "image.name"].map(|key| metadata.remove(key).unwrap_or_default())
        }
        Err(error) => {
            let Error::StepFailed { command, code } = error.root() else {
                return vec![failure(Status::from(error).message())];
            };
            let mut last = failure(&format!("The command '{command}' returned a non-zero code: {code}"));
            last["errorDetail"]["code"] = json!(code);
            return vec![last];
        }
    };
    if quiet {
        return vec![line(&id)];
    }
    let tagged = names
        .split(',')
        .flat_map(str::parse::<Reference>)
        .map(|name| line(&format!("Successfully tagged {name}")));
    let built = line(&format!("Successfully built {:.12}", id.trim_start_matches("sha256:")));
    [json!({"aux": {"ID": id}}), built].into_iter().chain(tagged).collect()
}
