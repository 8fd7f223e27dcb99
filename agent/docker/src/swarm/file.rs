//! `/secrets` and `/configs`.

use std::collections::BTreeMap;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Extension, Path, State};
use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::v1::{self, FileKind};
use serde::Deserialize;
use serde_json::{Value, json};

use super::cluster::{Cluster, call};
use super::{Parts, admits, check_version, object, version};
use crate::body;
use crate::error::ApiError;
use crate::query::{Filters, Params};
use crate::server::Scope;

fn noun(kind: FileKind) -> &'static str {
    match kind {
        FileKind::Secret => "secret",
        FileKind::Config => "config",
    }
}

async fn find(cluster: &Cluster, kind: FileKind, name: &str) -> Result<v1::KeptFile, ApiError> {
    super::find(noun(kind), name, cluster.files(kind).await?, |file| (&file.id, &file.name))
}

fn shown(file: &v1::KeptFile) -> Value {
    let mut spec = json!({ "Name": file.name, "Labels": file.labels });
    if file.is_template {
        spec["Templating"] = json!({ "Name": "golang" });
    }
    object(&file.id, file.version, (file.created_at_ms, file.updated_at_ms), json!({ "Spec": spec }))
}

/// `GET /secrets` and `/configs`, without values.
pub(super) async fn list(
    State(cluster): State<Cluster>,
    Extension(kind): Extension<FileKind>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let filters = Filters::of(&params, &["id", "label", "name", "names"], &[])?;
    let fits = |file: &&v1::KeptFile| {
        admits(&filters, &file.id, &file.name, &file.labels)
            && filters.admits("names", |name| name == file.name)
    };
    Ok(Json(cluster.files(kind).await?.iter().filter(fits).map(shown).collect()))
}

/// `GET /secrets/{name}` and `/configs/{name}`. A config has its value, except on a read-only socket and for viewers.
pub(super) async fn inspect(
    State(Parts { cluster, scope, .. }): State<Parts>,
    Extension(kind): Extension<FileKind>,
    Path(name): Path<String>,
) -> Result<Json<Value>, ApiError> {
    let file = find(&cluster, kind, &name).await?;
    let mut answer = shown(&file);
    if kind == FileKind::Config && scope == Scope::All {
        let request = v1::GetFileRequest { kind: kind.into(), name: file.name, number: 0 };
        match call!(cluster, secrets.get_file(request)) {
            Ok(read) => answer["Spec"]["Data"] = STANDARD.encode(read.value.unwrap_or_default().data).into(),
            Err(ApiError::Cluster(status)) if status.code() == tonic::Code::PermissionDenied => {}
            Err(error) => return Err(error),
        }
    }
    Ok(Json(answer))
}

/// It has no `Debug`: `data` is secret.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Asked {
    name: String,
    labels: BTreeMap<String, String>,
    data: Option<String>,
    driver: Driver,
    templating: Driver,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Driver {
    name: String,
}

impl Asked {
    fn read(bytes: &[u8]) -> Result<Self, ApiError> {
        let asked: Self = body::read(bytes)?;
        if !asked.driver.name.is_empty() {
            return Err(ApiError::NotSupported(format!("secret driver {:?}", asked.driver.name)));
        }
        if !matches!(asked.templating.name.as_str(), "" | "golang") {
            return Err(ApiError::NotSupported(format!("template driver {:?}", asked.templating.name)));
        }
        Ok(asked)
    }

    fn value(&self) -> Result<Option<v1::FileValue>, ApiError> {
        let data = self.data.as_ref().map(|text| STANDARD.decode(text)).transpose();
        let data = data.map_err(|_| ApiError::BadRequest("Data is not valid base64".to_owned()))?;
        Ok(data.map(|data| v1::FileValue { data }))
    }
}

/// `POST /secrets/create` and `/configs/create`.
pub(super) async fn create(
    State(cluster): State<Cluster>,
    Extension(kind): Extension<FileKind>,
    bytes: Bytes,
) -> Result<(StatusCode, Json<Value>), ApiError> {
    let asked = Asked::read(&bytes)?;
    let request = v1::CreateFileRequest {
        kind: kind.into(),
        value: asked.value()?,
        is_template: !asked.templating.name.is_empty(),
        name: asked.name,
        labels: asked.labels.into_iter().collect(),
    };
    let made = call!(cluster, secrets.create_file(request))?.file.unwrap_or_default();
    Ok((StatusCode::CREATED, Json(json!({ "ID": made.id }))))
}

/// `POST /secrets/{name}/update` and `/configs/{name}/update`. Another value makes a new version, which Swarm refuses.
pub(super) async fn update(
    State(cluster): State<Cluster>,
    Extension(kind): Extension<FileKind>,
    Path(name): Path<String>,
    params: Params,
    bytes: Bytes,
) -> Result<StatusCode, ApiError> {
    let asked = Asked::read(&bytes)?;
    let file = find(&cluster, kind, &name).await?;
    let object = format!("{} {}", noun(kind), file.name);
    check_version(&object, version(&params)?, file.version)?;
    let is_renamed = !asked.name.is_empty() && asked.name != file.name;
    if is_renamed || asked.templating.name.is_empty() == file.is_template {
        let why = format!("the name and template driver of {object} cannot be changed; create a new one");
        return Err(ApiError::BadRequest(why));
    }
    let request = v1::UpdateFileRequest {
        kind: kind.into(),
        name: file.name,
        version: file.version,
        value: asked.value()?.filter(|value| !value.data.is_empty()),
        labels_remove: file.labels.into_keys().filter(|name| !asked.labels.contains_key(name)).collect(),
        labels_add: asked.labels.into_iter().collect(),
    };
    call!(cluster, secrets.update_file(request))?;
    Ok(StatusCode::OK)
}

/// `DELETE /secrets/{name}` and `/configs/{name}`.
pub(super) async fn remove(
    State(cluster): State<Cluster>,
    Extension(kind): Extension<FileKind>,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    let request = v1::RemoveFileRequest { kind: kind.into(), name: find(&cluster, kind, &name).await?.name };
    call!(cluster, secrets.remove_file(request))?;
    Ok(StatusCode::NO_CONTENT)
}
