//! `/images/{name}`: inspect, history, tag and remove.

use agent_engine::Engine;
use agent_engine::image::Description;
use axum::Json;
use axum::extract::{Extension, Path, State};
use axum::http::StatusCode;
use serde_json::{Value, json};

use super::manifests;
use super::summary::{names, removals, with_virtual_size};
use crate::error::ApiError;
use crate::query::{Params, flag, platform, reference, text};
use crate::router::without_suffix;
use crate::version::Version;

/// `GET /images/{name}/json`.
pub(crate) async fn inspect(
    State(engine): State<Engine>,
    Extension(version): Extension<Version>,
    Path(path): Path<String>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let image = engine.images().describe(without_suffix(&path), platform(&params)?.as_ref()).await?;
    let mut detail = with_virtual_size(detail(&image), version);
    detail["Descriptor"] = image.summary.descriptor.clone();
    if flag(&params, "manifests") {
        detail["Manifests"] = manifests::of(&image.summary, &engine.list());
    }
    Ok(Json(detail))
}

/// `POST /images/{name}/tag`.
pub(crate) async fn tag(
    State(engine): State<Engine>,
    Path(path): Path<String>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    let repository = text(&params, "repo").unwrap_or_default();
    let tag = text(&params, "tag").filter(|tag| !tag.is_empty()).unwrap_or("latest");
    engine.images().tag(without_suffix(&path), &reference(&format!("{repository}:{tag}"))?).await?;
    Ok(StatusCode::CREATED)
}

/// `DELETE /images/{name}`.
pub(crate) async fn remove(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let done = engine.remove_image(&name, flag(&params, "force")).await?;
    Ok(Json(removals(done)))
}

/// An image's `Config`, with the fields that Docker has even when they are empty: templates fail on a missing key.
fn run_config(stored: Option<&Value>) -> Value {
    let mut fields = stored.and_then(Value::as_object).cloned().unwrap_or_default();
    for name in ["Cmd", "Entrypoint", "Env", "Labels", "OnBuild", "Volumes"] {
        fields.entry(name).or_insert(Value::Null);
    }
    for name in ["User", "WorkingDir"] {
        fields.entry(name).or_insert_with(|| json!(""));
    }
    Value::Object(fields)
}

fn detail(found: &Description) -> Value {
    let (tags, digests) = names(&found.summary);
    let config = &found.config;
    let platform = found.platform.clone().unwrap_or_default();
    let text = |key: &str| config.get(key).cloned().unwrap_or_else(|| json!(""));
    let last = config.get("history").and_then(Value::as_array).and_then(|lines| lines.last());
    let comment = last.and_then(|line| line["comment"].as_str()).unwrap_or_default();
    let named = i64::try_from(found.summary.named_at_ms).unwrap_or_default();
    let named = jiff::Timestamp::from_millisecond(named).unwrap_or_default().to_string();
    json!({
        "Id": found.summary.id.to_string(),
        "RepoTags": tags,
        "RepoDigests": digests,
        "Parent": found.parent.as_ref().map(ToString::to_string).unwrap_or_default(),
        "Comment": comment,
        "Created": text("created"),
        "DockerVersion": "",
        "Author": text("author"),
        "Config": run_config(config.get("config")),
        "Architecture": platform.architecture,
        "Variant": platform.variant,
        "Os": platform.os,
        "Size": found.size,
        "GraphDriver": { "Name": "overlayfs", "Data": Value::Null },
        "RootFS": {
            "Type": "layers",
            "Layers": found.layers.iter().map(ToString::to_string).collect::<Vec<_>>(),
        },
        "Metadata": { "LastTagTime": named },
    })
}

/// `GET /images/{name}/history`.
pub(crate) async fn history(
    State(engine): State<Engine>,
    Path(path): Path<String>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let name = without_suffix(&path);
    let platform = platform(&params)?;
    let found = engine.images().describe(name, platform.as_ref()).await?.summary;
    let (tags, _) = names(&found);
    let lines = engine.images().history(name, platform.as_ref()).await?;
    let row = |(index, line): (usize, agent_engine::image::HistoryLine)| {
        let created = line.created.parse::<jiff::Timestamp>().map_or(0, |moment| moment.as_second());
        json!({
            "Id": if index == 0 { found.id.to_string() } else { "<missing>".to_owned() },
            "Created": created,
            "CreatedBy": line.created_by,
            "Tags": (index == 0 && !tags.is_empty()).then_some(&tags),
            "Size": line.size,
            "Comment": line.comment,
        })
    };
    Ok(Json(lines.into_iter().enumerate().map(row).collect()))
}
