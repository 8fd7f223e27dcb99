//! `/volumes`.

use std::collections::BTreeMap;

use agent_engine::volume::VolumeConfig;
use agent_engine::{Engine, VolumeInUse};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Extension, Path, State};
use axum::http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::ApiError;
use crate::query::{Filters, Params, flag, is_true, matches};
use crate::version::Version;
use crate::{body, container};

/// From then on volumes with names are pruned only on request.
const NAMED_STAY: Version = Version::new(1, 42);

/// A volume as Docker shows it.
pub(crate) fn shown(found: &VolumeInUse) -> Value {
    let volume = &found.volume;
    json!({
        "Name": volume.name,
        "Driver": "local",
        "Mountpoint": volume.mountpoint,
        "CreatedAt": container::rfc3339(volume.created_at_ms),
        "Labels": volume.labels,
        "Options": volume.options,
        "Scope": "local",
    })
}

/// `GET /volumes`.
pub(crate) async fn list(State(engine): State<Engine>, params: Params) -> Result<Json<Value>, ApiError> {
    let filters = Filters::of(&params, &["dangling", "driver", "label", "name"], &[])?;
    let dangling = filters.boolean("dangling")?;
    let is_wanted = |found: &VolumeInUse| {
        dangling.is_none_or(|wanted| found.containers.is_empty() == wanted)
            && filters.admits("driver", |wanted| wanted == "local")
            && filters.admits("name", |wanted| matches(wanted, &found.volume.name))
            && filters.admits_labels(&found.volume.labels)
    };
    let volumes: Vec<Value> = engine.volumes().iter().filter(|found| is_wanted(found)).map(shown).collect();
    Ok(Json(json!({ "Volumes": volumes, "Warnings": [] })))
}

/// `GET /volumes/{name}`.
pub(crate) async fn inspect(
    State(engine): State<Engine>,
    Path(name): Path<String>,
) -> Result<Json<Value>, ApiError> {
    Ok(Json(shown(&engine.volume(&name)?)))
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Asked {
    name: String,
    driver: String,
    driver_opts: BTreeMap<String, String>,
    labels: BTreeMap<String, String>,
}

/// `POST /volumes/create`.
pub(crate) async fn create(
    State(engine): State<Engine>,
    bytes: Bytes,
) -> Result<(StatusCode, Json<Value>), ApiError> {
    if bytes.is_empty() {
        return Err(ApiError::BadRequest("got EOF while reading request body".to_owned()));
    }
    let asked: Asked = body::read(&bytes)?;
    if !matches!(asked.driver.as_str(), "" | "local") {
        return Err(ApiError::NoSuchPlugin(asked.driver));
    }
    let config = VolumeConfig {
        anonymous: asked.name.is_empty(),
        name: asked.name,
        labels: asked.labels,
        options: asked.driver_opts,
    };
    Ok((StatusCode::CREATED, Json(shown(&engine.create_volume(config).await?))))
}

/// `DELETE /volumes/{name}`.
pub(crate) async fn remove(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    match engine.remove_volume(&name).await.map_err(ApiError::from) {
        Err(error) if flag(&params, "force") && error.is_missing() => {}
        removed => removed?,
    }
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /volumes/prune`. Older clients mean volumes with names too.
pub(crate) async fn prune(
    State(engine): State<Engine>,
    Extension(version): Extension<Version>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let filters = Filters::of(&params, &["all", "label", "label!"], &[])?;
    let all = filters.values("all").iter().any(|value| is_true(value)) || version < NAMED_STAY;
    if filters.values("label").is_empty() && filters.values("label!").is_empty() {
        let names = engine.prune_volumes(all).await?;
        return Ok(Json(json!({ "VolumesDeleted": names, "SpaceReclaimed": 0 })));
    }
    let mut names = Vec::new();
    for found in engine.volumes() {
        let volume = &found.volume;
        let is_meant = found.containers.is_empty()
            && (all || volume.anonymous)
            && filters.admits_labels(&volume.labels)
            && !filters.refuses_labels(&volume.labels);
        // One that got a container meanwhile stays.
        if is_meant && engine.remove_volume(&volume.name).await.is_ok() {
            names.push(volume.name.clone());
        }
    }
    Ok(Json(json!({ "VolumesDeleted": names, "SpaceReclaimed": 0 })))
}
