//! `/volumes`.

use std::collections::BTreeMap;

use agent_engine::volume::Removal;
use agent_engine::volume::{VolumeConfig, VolumeError};
use agent_engine::{Engine, EngineError, VolumeInUse, storage};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Extension, Path, State};
use axum::http::StatusCode;
use container_spec::mount::cluster;
use data_gate::{Command, Permit};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::body;
use crate::error::ApiError;
use crate::query::{Filters, Params, flag, is_true, matches};
use crate::time::rfc3339;
use crate::version::Version;

/// From this API version on, a prune removes named volumes only with the filter `all`.
const PRUNE_SPARES_NAMED_SINCE: Version = Version::new(1, 42);

/// A volume as Docker shows it.
pub(crate) fn to_json(found: &VolumeInUse) -> Value {
    let volume = &found.volume;
    json!({
        "Name": volume.name,
        "Driver": volume.driver,
        "Mountpoint": volume.mountpoint,
        "CreatedAt": rfc3339(volume.created_at_ms),
        "Labels": (!volume.labels.is_empty()).then_some(&volume.labels),
        "Options": (!volume.options.is_empty()).then_some(&volume.options),
        "Scope": if volume.driver == cluster::DRIVER { "global" } else { "local" },
    })
}

/// `GET /volumes`.
pub(crate) async fn list(State(engine): State<Engine>, params: Params) -> Result<Json<Value>, ApiError> {
    let filters = Filters::of(&params, &["dangling", "driver", "label", "name"])?;
    let dangling = filters.boolean("dangling")?;
    let is_wanted = |found: &VolumeInUse| {
        dangling.is_none_or(|wanted| found.is_dangling() == wanted)
            && filters.admits("driver", |wanted| wanted == found.volume.driver)
            && filters.admits("name", |wanted| matches(wanted, &found.volume.name))
            && filters.admits_labels(&found.volume.labels)
    };
    engine.volume_store().discover().await;
    let volumes: Vec<Value> = engine.volumes().iter().filter(|found| is_wanted(found)).map(to_json).collect();
    Ok(Json(json!({ "Volumes": volumes, "Warnings": [] })))
}

/// `GET /volumes/{name}`.
pub(crate) async fn inspect(
    State(engine): State<Engine>,
    Path(name): Path<String>,
) -> Result<Json<Value>, ApiError> {
    Ok(Json(to_json(&engine.volume(&name)?)))
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct CreateRequest {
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
    let request: CreateRequest = body::read(&bytes)?;
    let config = VolumeConfig {
        anonymous: request.name.is_empty(),
        name: request.name,
        driver: request.driver,
        labels: request.labels,
        options: request.driver_opts,
    };
    match engine.create_volume(config).await {
        Err(EngineError::Volume(VolumeError::Driver(storage::Error::NoPlugin(name)))) => {
            Err(ApiError::NoSuchPlugin(name))
        }
        created => Ok((StatusCode::CREATED, Json(to_json(&created?)))),
    }
}

#[expect(clippy::disallowed_methods, reason = "for the two requests below, which remove volumes")]
fn removal_permit() -> Permit {
    Permit::for_command(Command::Remove)
}

/// `DELETE /volumes/{name}`.
pub(crate) async fn remove(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    match engine.remove_volume(&name, Removal::ToTrash, removal_permit()).await.map_err(ApiError::from) {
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
    let filters = Filters::of(&params, &["all", "label", "label!"])?;
    let all = filters.values("all").iter().any(|value| is_true(value)) || version < PRUNE_SPARES_NAMED_SINCE;
    if filters.values("label").is_empty() && filters.values("label!").is_empty() {
        let names = engine.prune_volumes(all, Removal::ToTrash, removal_permit()).await?;
        return Ok(Json(json!({ "VolumesDeleted": names, "SpaceReclaimed": 0 })));
    }
    let mut names = Vec::new();
    for found in engine.volumes() {
        let volume = &found.volume;
        let is_meant = found.is_dangling()
            && volume.driver == "local"
            && (all || volume.anonymous)
            && filters.admits_labels(&volume.labels)
            && !filters.refuses_labels(&volume.labels);
        // A volume that a container has begun to use meanwhile stays.
        if is_meant && engine.remove_volume(&volume.name, Removal::ToTrash, removal_permit()).await.is_ok() {
            names.push(volume.name.clone());
        }
    }
    Ok(Json(json!({ "VolumesDeleted": names, "SpaceReclaimed": 0 })))
}
