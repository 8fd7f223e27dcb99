//! `/containers`: the list and one container.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_engine::image::Image;
use agent_engine::{Container, Engine};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use self::rows::Rows;
use crate::error::ApiError;
use crate::query::{Params, flag};

mod detail;
mod host_config;
mod mounts;
mod networks;
mod ports;
pub(crate) mod rows;
mod selection;
mod summary;

/// Images by the digest of their manifest.
type Images = BTreeMap<String, Arc<Image>>;

/// `GET /containers/json`, with `size` also what each has written.
pub(crate) async fn list(
    State(engine): State<Engine>,
    State(rows): State<Rows>,
    params: Params,
) -> Result<Response, ApiError> {
    let images = images(&engine).await;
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
        rows.write(&mut list, &engine, (container, image), &own);
    }
    list.push(']');
    rows.tidy();
    Ok(([(CONTENT_TYPE, "application/json")], list).into_response())
}

/// `GET /containers/{name}/json`.
pub(crate) async fn inspect(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let container = engine.inspect(name.trim_start_matches('/'))?;
    let images = images(&engine).await;
    let image = images.get(&container.image_digest).map(Arc::as_ref);
    let mut shown = detail::detail(&engine, &container, image);
    if flag(&params, "size") {
        for (name, size) in sizes(&engine, &container, image).await.into_iter().flatten() {
            shown[name] = size;
        }
    }
    Ok(Json(shown))
}

/// What it has written, and that with its image. One that goes away meanwhile has none.
async fn sizes(
    engine: &Engine,
    container: &Container,
    image: Option<&Image>,
) -> Option<[(&'static str, Value); 2]> {
    let written = engine.size(&container.id).await.ok()?;
    let all = written.saturating_add(image.map_or(0, |image| image.size));
    Some([("SizeRw", json!(written)), ("SizeRootFs", json!(all))])
}

/// Containers with what each has written, as `/system/df` shows them.
pub(crate) async fn with_sizes(engine: &Engine, containers: &[(Arc<Container>, u64)]) -> Vec<Value> {
    let images = images(engine).await;
    let now = jiff::Timestamp::now().as_millisecond();
    let row = |(container, bytes): &(Arc<Container>, u64)| {
        let image = images.get(&container.image_digest).map(Arc::as_ref);
        let mut row = summary::summary(engine, container, image, now);
        row["SizeRw"] = json!(bytes);
        row
    };
    containers.iter().map(row).collect()
}

/// They only complete what is shown, so a damaged one must not hide the containers.
async fn images(engine: &Engine) -> Images {
    match engine.images().list().await {
        Ok(images) => images.into_iter().map(|image| (image.manifest_digest.to_string(), image)).collect(),
        Err(error) => {
            tracing::warn!(%error, "cannot list images; containers are shown without image details");
            Images::new()
        }
    }
}

/// The image's labels and the container's own, which win.
fn labels(container: &Container, image: Option<&Image>) -> BTreeMap<String, String> {
    let mut labels = image.map(|image| image.config.labels.clone()).unwrap_or_default();
    labels.extend(container.config.labels.clone());
    // Scripts find the containers of a Swarm service by these.
    if let Some(task) = &container.config.task {
        let service = container.name.split('.').next().unwrap_or_default();
        for (name, value) in [("service.name", service), ("task.id", task), ("task.name", &container.name)] {
            labels.insert(format!("com.docker.swarm.{name}"), value.to_owned());
        }
    }
    labels
}

/// Go's zero time stands for a moment that has not come.
pub(crate) fn rfc3339(at_ms: u64) -> String {
    let moment = i64::try_from(at_ms).ok().filter(|ms| *ms > 0).map(jiff::Timestamp::from_millisecond);
    match moment {
        Some(Ok(moment)) => moment.to_string(),
        _ => "0001-01-01T00:00:00Z".to_owned(),
    }
}
