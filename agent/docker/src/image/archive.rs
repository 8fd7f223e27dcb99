//! Archives of images and of file systems, to and from Docker's clients.

use agent_engine::image::{Platform, Reference};
use agent_engine::{Engine, EngineError, ImportOptions};
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use serde_json::json;
use tokio::sync::mpsc;

use super::one::platform;
use crate::error::ApiError;
use crate::query::{Params, text};
use crate::server::discard;

/// Pieces that wait for the disk.
const PIECES: usize = 4;
/// For what a client still sends once the archive was taken or refused.
const LAST_PIECES: std::time::Duration = std::time::Duration::from_secs(60);

/// `GET /images/get`.
pub(crate) async fn get(State(engine): State<Engine>, params: Params) -> Result<Response, ApiError> {
    let names: Vec<String> =
        params.iter().filter(|(key, _)| key == "names").map(|(_, value)| value.clone()).collect();
    if names.is_empty() {
        return Err(ApiError::BadRequest("no image names given".to_owned()));
    }
    save(&engine, &names, platform(&params)?).await
}

/// Images as an archive. What fails once it has begun breaks it off.
pub(super) async fn save(
    engine: &Engine,
    images: &[String],
    platform: Option<Platform>,
) -> Result<Response, ApiError> {
    let pieces = engine.images().save(images, platform).await?;
    let pieces = futures::stream::unfold(pieces, |mut pieces| async {
        let piece = pieces.recv().await?;
        Some((
            piece.inspect_err(
                |error| tracing::warn!(%error, "the transfer of a docker client's archive was interrupted"),
            ),
            pieces,
        ))
    });
    Ok(([(CONTENT_TYPE, "application/x-tar")], Body::from_stream(pieces)).into_response())
}

/// `POST /images/load`.
pub(crate) async fn load(
    State(engine): State<Engine>,
    params: Params,
    body: Body,
) -> Result<Response, ApiError> {
    let platform = platform(&params)?;
    let loaded = fed(body, async |archive| engine.load_images(archive, platform, |_| {}).await).await;
    let (loaded, mut lines) = match loaded.map_err(ApiError::from) {
        Ok(loaded) => (loaded, String::new()),
        // Clients look for it in the stream, where Docker has it.
        Err(error) => (Vec::new(), format!("{}\r\n", error.line())),
    };
    for image in loaded {
        let said: Vec<String> = match image.names.as_slice() {
            [] => vec![format!("Loaded image ID: {}\n", image.id)],
            names => names.iter().map(|name| format!("Loaded image: {name}\n")).collect(),
        };
        for line in said {
            lines += &format!("{}\r\n", json!({ "stream": line }));
        }
    }
    Ok(([(CONTENT_TYPE, "application/json")], lines).into_response())
}

/// `POST /images/create`: a pull, or an image made of an archive in the body.
pub(crate) async fn create(
    State(engine): State<Engine>,
    params: Params,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let Some(source) = text(&params, "fromSrc") else {
        return crate::transfer::create(engine, &params, &headers).await;
    };
    let repository = text(&params, "repo").unwrap_or_default();
    let tag = text(&params, "tag").filter(|tag| !tag.is_empty()).map(|tag| format!(":{tag}"));
    let image = match repository {
        "" => None,
        name => {
            let name = format!("{name}{}", tag.unwrap_or_default()).parse::<Reference>();
            Some(name.map_err(|fault| ApiError::BadRequest(format!("invalid reference format: {fault}")))?)
        }
    };
    let changes = params.iter().filter(|(key, _)| key == "changes").map(|(_, value)| value.clone());
    let options = ImportOptions {
        image,
        message: text(&params, "message").unwrap_or_default().to_owned(),
        changes: changes.collect(),
        platform: platform(&params)?.unwrap_or_else(Platform::host),
    };
    let id = match source {
        "-" => fed(body, async |archive| engine.import_image(archive, options).await).await?,
        // As Docker does: a name without a scheme is one of the web.
        address => {
            let address =
                if address.contains("://") { address.to_owned() } else { format!("http://{address}") };
            engine.import_image(agent_engine::web::download(&address).await?.pieces, options).await?
        }
    };
    let line = format!("{}\r\n", json!({ "status": id.to_string() }));
    Ok(([(CONTENT_TYPE, "application/json")], line).into_response())
}

/// Has the engine take a body as an archive: one that breaks off is not taken for a whole one. A client still sending when the
/// archive is refused, or has ended before the body has, must come to read the answer; so the rest is read first.
pub(crate) async fn fed<T>(
    body: Body,
    take: impl AsyncFnOnce(mpsc::Receiver<Option<Bytes>>) -> Result<T, EngineError>,
) -> Result<T, EngineError> {
    let (pieces, archive) = mpsc::channel(PIECES);
    let feeding = tokio::spawn(async move {
        let mut stream = body.into_data_stream();
        while let Some(piece) = stream.next().await {
            let piece = piece.ok();
            let is_broken = piece.is_none();
            if pieces.send(piece).await.is_err() {
                break;
            }
            if is_broken {
                return;
            }
        }
        drop(pieces);
        discard(stream).await;
    });
    let taken = take(archive).await;
    // A client that neither goes on nor ends gets its answer all the same.
    let _ = tokio::time::timeout(LAST_PIECES, feeding).await;
    taken
}
