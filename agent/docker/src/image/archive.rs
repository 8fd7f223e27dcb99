//! Archives of images and of file systems, to and from Docker's clients.

use agent_engine::image::Platform;
use agent_engine::{Engine, ImportOptions};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde_json::json;

use crate::body::upload;
use crate::error::ApiError;
use crate::query::{Params, new_image_name, platform, text};
use crate::router::without_suffix;

/// `GET /images/get`.
pub(crate) async fn save_many(State(engine): State<Engine>, params: Params) -> Result<Response, ApiError> {
    let names: Vec<String> =
        params.iter().filter(|(key, _)| key == "names").map(|(_, value)| value.clone()).collect();
    if names.is_empty() {
        return Err(ApiError::BadRequest("no image names given".to_owned()));
    }
    save(&engine, &names, platform(&params)?).await
}

/// `GET /images/{name}/get`.
pub(crate) async fn save_one(
    State(engine): State<Engine>,
    Path(path): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    save(&engine, &[without_suffix(&path).to_owned()], platform(&params)?).await
}

/// Streams images as a tar archive. An error after the first byte aborts the response.
async fn save(engine: &Engine, images: &[String], platform: Option<Platform>) -> Result<Response, ApiError> {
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
    let loaded = upload(body, async |archive| engine.load_images(archive, platform, |_| {}).await).await;
    let (loaded, mut lines) = match loaded.map_err(ApiError::from) {
        Ok(loaded) => (loaded, String::new()),
        // Clients expect the error in the stream, where Docker puts it.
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
        return crate::transfer::pull(engine, &params, &headers).await;
    };
    let image = new_image_name(&params)?;
    let changes = params.iter().filter(|(key, _)| key == "changes").map(|(_, value)| value.clone());
    let options = ImportOptions {
        image,
        message: text(&params, "message").unwrap_or_default().to_owned(),
        changes: changes.collect(),
        platform: platform(&params)?.unwrap_or_else(Platform::host),
    };
    let id = match source {
        "-" => upload(body, async |archive| engine.import_image(archive, options).await).await?,
        // As with Docker, a URL without a scheme is HTTP.
        address => {
            let address =
                if address.contains("://") { address.to_owned() } else { format!("http://{address}") };
            engine.import_image(agent_engine::web::download(&address).await?.pieces, options).await?
        }
    };
    let line = format!("{}\r\n", json!({ "status": id.to_string() }));
    Ok(([(CONTENT_TYPE, "application/json")], line).into_response())
}
