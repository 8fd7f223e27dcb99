//! Pull, push and login. Progress is one JSON object per line. An error after the first line is reported in the stream,
//! since the status has been sent by then.

use std::sync::atomic::{AtomicBool, Ordering};

use agent_engine::Engine;
use agent_engine::content::Digest;
use agent_engine::image::{
    LayerStep, PullError, PullOptions, PullProgress, PushOptions, PushProgress, PushStep, Reference,
};
use axum::Json;
use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use futures::stream;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use crate::credentials;
use crate::error::ApiError;
use crate::query::{self, Params, platform, text};
use crate::router::without_suffix;

/// Progress lines that may wait for a slow client. Further ones are dropped.
const MAX_QUEUED_LINES: usize = 64;
/// The largest body of `POST /auth`.
const MAX_LOGIN_BYTES: usize = 64 << 10;

type Lines = mpsc::Sender<Value>;

/// `POST /images/create` of an image that a registry has: a pull.
pub(crate) async fn pull(engine: Engine, params: &Params, headers: &HeaderMap) -> Result<Response, ApiError> {
    let name = text(params, "fromImage").unwrap_or_default();
    let tag = text(params, "tag");
    let image = reference(name, tag)?;
    // As `docker pull --all-tags` asks.
    let all_tags = tag.is_none_or(str::is_empty) && Reference::is_repository(name);
    let platform = platform(params)?;
    let login = credentials::of(headers, &image);
    let options = PullOptions { platform, login, ..PullOptions::default() };
    let (lines, received) = mpsc::channel(MAX_QUEUED_LINES);
    let work = async move {
        let tags = match all_tags {
            true => engine.images().tags_in_registry(&image, options.login.as_ref()).await?,
            false => vec![image.clone()],
        };
        for name in &tags {
            pull_one(&engine, name, &options, &lines).await?;
        }
        let status = match all_tags {
            true => format!("Status: Downloaded {} tags of {}", tags.len(), image.familiar_repository()),
            false => return Ok(()),
        };
        let _ = lines.send(json!({ "status": status })).await;
        Ok(())
    };
    respond(Box::pin(work), received).await
}

async fn pull_one(
    engine: &Engine,
    image: &Reference,
    options: &PullOptions,
    lines: &Lines,
) -> Result<(), ApiError> {
    let tag = image.tag().map(str::to_owned).or(image.digest().map(ToString::to_string));
    let title = json!({ "status": format!("Pulling from {}", image.path()), "id": tag });
    let begun = AtomicBool::new(false);
    let progress = |step| {
        let Some(line) = pulling(step) else { return };
        // The first progress of a layer shows that the name was resolved.
        if !begun.swap(true, Ordering::Relaxed) {
            let _ = lines.try_send(title.clone());
        }
        let _ = lines.try_send(line);
    };
    let images = engine.images();
    let before = images.get(image).await.ok().flatten().map(|known| known.id);
    let pulled = images.pull(image, options, progress).await?;
    let state = match before == Some(pulled.id.clone()) {
        true => "Image is up to date for",
        false => "Downloaded newer image for",
    };
    let _ = lines.send(json!({ "status": format!("Digest: {}", pulled.id) })).await;
    let _ = lines.send(json!({ "status": format!("Status: {state} {image}") })).await;
    Ok(())
}

/// `POST /images/{name}/push`.
pub(crate) async fn push(
    State(engine): State<Engine>,
    Path(path): Path<String>,
    params: Params,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let image = reference(without_suffix(&path), text(&params, "tag"))?;
    let options = PushOptions { platform: platform(&params)?, login: credentials::of(&headers, &image) };
    let tags = match text(&params, "tag") {
        Some(tag) if !tag.is_empty() => vec![image],
        _ => engine.images().tags_here(&image).await?,
    };
    let (lines, received) = mpsc::channel(MAX_QUEUED_LINES);
    let work = async move {
        for image in tags {
            push_one(&engine, &image, &options, &lines).await?;
        }
        Ok(())
    };
    respond(Box::pin(work), received).await
}

async fn push_one(
    engine: &Engine,
    image: &Reference,
    options: &PushOptions,
    lines: &Lines,
) -> Result<(), ApiError> {
    let repository = format!("{}/{}", image.domain(), image.path());
    // A client that has gone needs no lines.
    let _ = lines.send(json!({ "status": format!("The push refers to repository [{repository}]") })).await;
    let progress = |step| {
        if let Some(line) = pushing(step) {
            let _ = lines.try_send(line);
        }
    };
    let pushed = engine.images().push(image, options, progress).await?;
    let tag = image.tag().unwrap_or_default();
    let digest = pushed.digest.to_string();
    let size = pushed.size;
    if pushed.instead_of.is_some() {
        let note = "Not all multiplatform-content is present and only the available single-platform image was pushed";
        let _ = lines.send(json!({ "status": note })).await;
    }
    let _ = lines.send(json!({ "status": format!("{tag}: digest: {digest} size: {size}") })).await;
    let aux = json!({ "Tag": tag, "Digest": digest, "Size": size });
    let _ = lines.send(json!({ "progressDetail": {}, "aux": aux })).await;
    Ok(())
}

/// `POST /auth`: tries credentials.
pub(crate) async fn auth(State(engine): State<Engine>, body: Bytes) -> Result<Json<Value>, ApiError> {
    if body.len() > MAX_LOGIN_BYTES {
        return Err(ApiError::BadRequest("the login request is too large".to_owned()));
    }
    let (registry, credentials) = credentials::of_login(&body)?;
    engine.images().check_login(&registry, &credentials).await?;
    Ok(Json(json!({ "Status": "Login Succeeded", "IdentityToken": "" })))
}

/// Streams the progress of `work`, which is cancelled when the client disconnects. An error before the first line
/// becomes the response.
async fn respond(
    work: futures::future::BoxFuture<'static, Result<(), ApiError>>,
    mut received: mpsc::Receiver<Value>,
) -> Result<Response, ApiError> {
    let mut work = tokio::spawn(work);
    let first = tokio::select! {
        biased;
        line = received.recv() => line,
        ended = &mut work => {
            ended.map_err(|_| ApiError::from(PullError::Interrupted))??;
            received.recv().await
        }
    };
    let Some(first) = first else {
        // The lines have ended without any: the work has failed.
        work.await.map_err(|_| ApiError::from(PullError::Interrupted))??;
        return Ok(().into_response());
    };
    let state = (Some(first), received, Some(AbortOnDropHandle::new(work)));
    let lines = stream::unfold(state, |(first, mut received, mut work)| async move {
        let line = match first {
            Some(first) => Some(first),
            None => received.recv().await,
        };
        let line = match line {
            Some(line) => line,
            None => match work.take()?.await {
                Ok(Err(error)) => error.line(),
                _ => return None,
            },
        };
        Some((Ok::<_, std::convert::Infallible>(format!("{line}\r\n")), (None, received, work)))
    });
    Ok(([(header::CONTENT_TYPE, "application/json")], Body::from_stream(lines)).into_response())
}

fn reference(name: &str, tag: Option<&str>) -> Result<Reference, ApiError> {
    let text = match tag.filter(|tag| !tag.is_empty()) {
        Some(digest) if digest.contains(':') => format!("{name}@{digest}"),
        Some(tag) => format!("{name}:{tag}"),
        None => name.to_owned(),
    };
    query::reference(&text)
}

fn pulling(progress: PullProgress) -> Option<Value> {
    match progress {
        PullProgress::Resolving => None,
        PullProgress::Delayed { reason, wait } => {
            Some(json!({ "status": format!("{reason}; retrying in {} s", wait.as_secs()) }))
        }
        PullProgress::Layer { digest, step } => Some(match step {
            LayerStep::Waiting => line(&digest, "Pulling fs layer"),
            LayerStep::Fetching { done, total } => bar(&digest, "Downloading", done, total),
            LayerStep::Unpacking => line(&digest, "Extracting"),
            LayerStep::Done => line(&digest, "Pull complete"),
        }),
    }
}

fn pushing(progress: PushProgress) -> Option<Value> {
    match progress {
        PushProgress::Delayed { reason, wait } => {
            Some(json!({ "status": format!("{reason}; retrying in {} s", wait.as_secs()) }))
        }
        PushProgress::Blob { digest, step } => Some(match step {
            PushStep::Waiting => line(&digest, "Waiting"),
            PushStep::Sending { done, total } => bar(&digest, "Pushing", done, total),
            PushStep::Done => line(&digest, "Pushed"),
            PushStep::Present => line(&digest, "Layer already exists"),
            PushStep::Mounted(source) => line(&digest, &format!("Mounted from {source}")),
        }),
    }
}

fn line(digest: &Digest, status: &str) -> Value {
    let id: String = digest.hex().chars().take(12).collect();
    json!({ "status": status, "progressDetail": {}, "id": id })
}

/// A layer's status with byte counts, of which clients draw a progress bar.
fn bar(digest: &Digest, status: &str, current: u64, total: u64) -> Value {
    let mut line = line(digest, status);
    line["progressDetail"] = json!({ "current": current, "total": total });
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_tags_are_read_as_clients_send_them() {
        let shown = |name: &str, tag: Option<&str>| reference(name, tag).map(|name| name.to_string()).ok();
        assert_eq!(shown("docker.io/library/alpine", Some("3")).as_deref(), Some("alpine:3"));
        assert_eq!(shown("r.example/x:1", None).as_deref(), Some("r.example/x:1"));
        let digest = format!("sha256:{}", "0".repeat(64));
        assert_eq!(shown("x", Some(&digest)), Some(format!("x@{digest}")));
        assert_eq!(shown("x", Some("a b")), None);
    }
}
