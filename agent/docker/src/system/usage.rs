//! `/system/df`: what images, containers and volumes take of the disk.

use agent_engine::Engine;
use agent_engine::content::Digest;
use agent_engine::image::{CacheFilter, CachedStep, DraftLayer};
use axum::Json;
use axum::extract::{Extension, State};
use serde_json::{Value, json};

use crate::error::ApiError;
use crate::query::{Filters, Params, text};
use crate::version::Version;
use crate::{container, image, time, volume};

/// `POST /build/prune`: removes entries of the build cache.
pub(crate) async fn prune_builds(
    State(builder): State<agent_build::Builder>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let filters = Filters::of(
        &params,
        &["until", "unused-for", "id", "parent", "type", "description", "inuse", "shared", "private"],
    )?;
    let mut until = filters.values("until").iter().chain(filters.values("unused-for"));
    let until = until.next().map(|text| time::parse_ms(text));
    let until = until.transpose().map_err(ApiError::BadRequest)?;
    let number = |name: &str| text(&params, name).and_then(|text| text.parse::<u64>().ok());
    let keep = ["reserved-space", "max-used-space", "keep-storage"].into_iter().filter_map(number).max();
    let filter = CacheFilter { unused_since_ms: until, keep_bytes: keep.unwrap_or_default() };
    let gone = builder.prune(filter).await?;
    let bytes: u64 = gone.iter().filter_map(|(_, step)| step.layer.as_ref()).map(DraftLayer::size).sum();
    let ids: Vec<String> = gone.iter().map(|(key, _)| id_of(key)).collect();
    Ok(Json(
        json!({ "CachesDeleted": if ids.is_empty() { Value::Null } else { json!(ids) }, "SpaceReclaimed": bytes }),
    ))
}

/// A step's id, as BuildKit's clients see it.
fn id_of(key: &str) -> String {
    Digest::of(key.as_bytes()).hex().chars().take(25).collect()
}

fn cache_record(key: &str, step: &CachedStep) -> Value {
    let time = |ms: u64| i64::try_from(ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    json!({
        "ID": id_of(key),
        "Type": "regular",
        "Description": step.what,
        "InUse": false,
        "Shared": false,
        "Size": step.layer.as_ref().map_or(0, DraftLayer::size),
        "CreatedAt": time(step.created_ms).map(|time| time.to_string()),
        "LastUsedAt": time(step.used_ms).map(|time| time.to_string()),
        "UsageCount": step.uses,
    })
}

/// `GET /system/df`.
pub(crate) async fn df(
    State(engine): State<Engine>,
    Extension(version): Extension<Version>,
) -> Result<Json<Value>, ApiError> {
    let usage = engine.disk_usage().await?;
    let steps = engine.images().cached_steps().await.map_err(agent_engine::EngineError::from)?;
    let images: Vec<Value> = usage
        .images
        .images
        .iter()
        .map(|one| {
            let mut row = image::summary::row(&one.image);
            row["Size"] = json!(one.bytes);
            row["SharedSize"] = json!(one.shared_bytes);
            row["Containers"] = json!(one.users.len());
            image::summary::with_virtual_size(row, version)
        })
        .collect();
    let volumes: Vec<Value> = usage
        .volumes
        .iter()
        .map(|(found, bytes)| {
            let mut row = volume::to_json(found);
            row["UsageData"] = json!({ "Size": bytes, "RefCount": found.containers.len() });
            row
        })
        .collect();
    Ok(Json(json!({
        "LayersSize": usage.images.bytes,
        "Images": images,
        "Containers": container::summary::with_sizes(&engine, &usage.containers).await,
        "Volumes": volumes,
        "BuildCache": steps.iter().map(|(key, step)| cache_record(key, step)).collect::<Vec<_>>(),
        "BuilderSize": steps.iter().filter_map(|(_, step)| step.layer.as_ref()).map(DraftLayer::size).sum::<u64>(),
    })))
}
