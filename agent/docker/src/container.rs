//! `/containers`: the list and one container.

use std::sync::Arc;

use agent_engine::image::Image;
use agent_engine::{Container, Engine};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use self::rows::RowCache;
use crate::error::ApiError;
use crate::query::{Params, flag};

mod detail;
mod host_config;
mod images;
mod mounts;
mod networks;
mod ports;
pub(crate) mod rows;
mod selection;
pub(crate) mod summary;

/// `GET /containers/json`. With `size`, each row has `SizeRw` and `SizeRootFs`.
pub(crate) async fn list(
    State(engine): State<Engine>,
    State(rows): State<RowCache>,
    params: Params,
) -> Result<Response, ApiError> {
    let images = images::by_digest(&engine).await;
    let shown = selection::select(&params, engine.list(), &images)?;
    let now = jiff::Timestamp::now().as_millisecond();
    let mut list = String::from("[");
    for container in &shown {
        let image = images.get(&container.image_digest);
        let mut own = vec![("Status", json!(summary::status(container, now)))];
        if flag(&params, "size") {
            own.extend(sizes(&engine, container, image.map(Arc::as_ref)).await.into_iter().flatten());
        }
        if list.len() > 1 {
            list.push(',');
        }
        rows.write(&mut list, &engine, container, image, &own);
    }
    list.push(']');
    rows.evict_removed();
    Ok(([(CONTENT_TYPE, "application/json")], list).into_response())
}

/// `GET /containers/{name}/json`.
pub(crate) async fn inspect(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let container = engine.inspect(name.trim_start_matches('/'))?;
    if engine.is_leaving(&container.id) {
        // The client may have been told that it is removed.
        return Err(agent_engine::EngineError::NoSuchContainer(name).into());
    }
    let images = images::by_digest(&engine).await;
    let image = images.get(&container.image_digest).map(Arc::as_ref);
    let mut shown = detail::detail(&engine, &container, image);
    if flag(&params, "size") {
        for (name, size) in sizes(&engine, &container, image).await.into_iter().flatten() {
            shown[name] = size;
        }
    }
    Ok(Json(shown))
}

/// The size of a container's writable layer, and that plus its image. `None` if the container was removed meanwhile.
async fn sizes(
    engine: &Engine,
    container: &Container,
    image: Option<&Image>,
) -> Option<[(&'static str, Value); 2]> {
    let written = engine.size(&container.id).await.ok()?;
    let all = written.saturating_add(image.map_or(0, |image| image.size));
    Some([("SizeRw", json!(written)), ("SizeRootFs", json!(all))])
}
