//! `/secrets` and `/configs`.

use std::collections::BTreeMap;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{FromRequestParts, Path, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::v1::{self, FileKind};
use serde::Deserialize;
use serde_json::{Value, json};

use super::lookup::{self, noun};
use super::object::{admits, check_version, object, version};
use crate::body;
use crate::cluster::{Cluster, call};
use crate::error::ApiError;
use crate::query::{Filters, Params};
use crate::state::{Scope, Settings};

/// Extracts from the path whether a request is about secrets or configs, which share their handlers.
#[derive(Debug)]
pub(crate) struct Kind(FileKind);

impl<S: Sync> FromRequestParts<S> for Kind {
    type Rejection = ApiError;

    async fn from_request_parts(request: &mut Parts, _state: &S) -> Result<Self, ApiError> {
        match request.uri.path().split('/').nth(1) {
            Some("secrets") => Ok(Self(FileKind::Secret)),
            Some("configs") => Ok(Self(FileKind::Config)),
            _ => Err(ApiError::NoSuchPage),
        }
    }
}

fn to_json(file: &v1::KeptFile) -> Value {
    let mut spec = json!({ "Name": file.name, "Labels": file.labels });
    if file.is_template {
        spec["Templating"] = json!({ "Name": "golang" });
    }
    object(&file.id, file.version, file.created_at_ms, file.updated_at_ms, json!({ "Spec": spec }))
}

/// `GET /secrets` and `/configs`, without values.
pub(crate) async fn list(
    State(cluster): State<Cluster>,
    Kind(kind): Kind,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let filters = Filters::of(&params, &["id", "label", "name", "names"])?;
    let fits = |file: &&v1::KeptFile| {
        admits(&filters, &file.id, &file.name, &file.labels)
            && filters.admits("names", |name| name == file.name)
    };
    Ok(Json(cluster.files(kind).await?.iter().filter(fits).map(to_json).collect()))
}

/// `GET /secrets/{name}` and `/configs/{name}`. A config has its value, except on a read-only socket and for viewers.
pub(crate) async fn inspect(
    State(Settings { cluster, scope, .. }): State<Settings>,
    Kind(kind): Kind,
    Path(name): Path<String>,
) -> Result<Json<Value>, ApiError> {
    let file = lookup::file(&cluster, kind, &name).await?;
    let mut answer = to_json(&file);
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
struct FileSpec {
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

impl FileSpec {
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
pub(crate) async fn create(
    State(cluster): State<Cluster>,
    Kind(kind): Kind,
    bytes: Bytes,
) -> Result<(StatusCode, Json<Value>), ApiError> {
    let asked = FileSpec::read(&bytes)?;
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
pub(crate) async fn update(
    State(cluster): State<Cluster>,
    Kind(kind): Kind,
    Path(name): Path<String>,
    params: Params,
    bytes: Bytes,
) -> Result<StatusCode, ApiError> {
    let asked = FileSpec::read(&bytes)?;
    let file = lookup::file(&cluster, kind, &name).await?;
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
        from_version: 0,
    };
    call!(cluster, secrets.update_file(request))?;
    Ok(StatusCode::OK)
}

/// `DELETE /secrets/{name}` and `/configs/{name}`.
pub(crate) async fn remove(
    State(cluster): State<Cluster>,
    Kind(kind): Kind,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    let request =
        v1::RemoveFileRequest { kind: kind.into(), name: lookup::file(&cluster, kind, &name).await?.name };
    call!(cluster, secrets.remove_file(request))?;
    Ok(StatusCode::NO_CONTENT)
}
