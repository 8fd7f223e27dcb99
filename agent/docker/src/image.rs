//! `/images`: listing and pruning. As with Docker's containerd image store, an image's id is the digest of its index or
//! manifest.

use agent_engine::Engine;
use agent_engine::image::{ImageFilter, ImageSummary};
use axum::Json;
use axum::extract::{Extension, State};
use serde_json::{Value, json};

use self::summary::{removals, row, with_virtual_size};
use crate::error::ApiError;
use crate::query::{Filters, Params, flag};
use crate::time;
use crate::version::Version;

pub(crate) mod archive;
mod manifests;
pub(crate) mod one;
pub(crate) mod summary;

const FILTERS: [&str; 7] = ["before", "dangling", "label", "label!", "reference", "since", "until"];

/// `GET /images/json`: one row for each id, with all its names; with `manifests` also what each consists of.
pub(crate) async fn list(
    State(engine): State<Engine>,
    Extension(version): Extension<Version>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let filter = filter(&params)?;
    let with_manifests = flag(&params, "manifests");
    let images = engine.images().summaries(&filter, with_manifests).await?;
    if !with_manifests {
        return Ok(Json(images.iter().map(|image| with_virtual_size(row(image), version)).collect()));
    }
    let containers = engine.list();
    let row = |image: &ImageSummary| {
        let mut row = row(image);
        row["Descriptor"] = image.descriptor.clone();
        row["Manifests"] = manifests::of(image, &containers);
        // `docker images --tree` shows this size as "disk usage".
        row["Size"] = manifests::size(image).into();
        with_virtual_size(row, version)
    };
    Ok(Json(images.iter().map(row).collect()))
}

/// The filters of a list or a prune.
fn filter(params: &Params) -> Result<ImageFilter, ApiError> {
    let filters = Filters::of(params, &FILTERS)?;
    let last = |name: &str| filters.values(name).last().cloned();
    let until_ms = match last("until") {
        Some(text) => Some(
            time::parse_ms(&text)
                .map_err(|rule| ApiError::BadRequest(format!("invalid filter 'until={text}': {rule}")))?,
        ),
        None => None,
    };
    Ok(ImageFilter {
        dangling: filters.boolean("dangling")?,
        references: filters.values("reference").to_vec(),
        labels: filters.values("label").to_vec(),
        without_labels: filters.values("label!").to_vec(),
        before: last("before"),
        since: last("since"),
        until_ms,
    })
}

/// `POST /images/prune`. Only dangling images are removed, unless the filter is `dangling=false`.
pub(crate) async fn prune(State(engine): State<Engine>, params: Params) -> Result<Json<Value>, ApiError> {
    let mut filter = filter(&params)?;
    let all = filter.dangling.take() == Some(false);
    let (removed, reclaimed) = engine.prune_images(all, filter).await?;
    let deleted = if removed.is_empty() { Value::Null } else { removals(removed) };
    Ok(Json(json!({ "ImagesDeleted": deleted, "SpaceReclaimed": reclaimed.bytes() })))
}
