//! Docker's Swarm API on a Roadstead cluster. Each request is translated into calls to a controller, made with this node's
//! certificate; the controller decides which user they count as. Nothing of the cluster is stored here.

mod cluster;
mod file;
mod logs;
pub(crate) mod network;
mod node;
mod service;
mod spec;
pub(crate) mod status;
mod task;

use std::collections::{BTreeMap, HashMap};

use axum::Router;
use axum::extract::{Extension, FromRef};
use axum::routing::{get, post};
use proto::v1::FileKind;
use serde_json::{Value, json};

pub use self::cluster::{Cluster, Controllers, Member};
use crate::container::rfc3339;
use crate::error::ApiError;
use crate::query::{Filters, Params, text};
use crate::server::Scope;

/// The first words of the paths that are served here.
const FAMILIES: [&str; 6] = ["configs", "nodes", "secrets", "services", "swarm", "tasks"];

/// Whether a path belongs to the Swarm API.
pub(crate) fn serves(path: &str) -> bool {
    path.split('/').nth(1).is_some_and(|family| FAMILIES.contains(&family))
}

/// What the handlers work on.
#[derive(Debug, Clone)]
pub(crate) struct Parts {
    cluster: Cluster,
    scope: Scope,
    /// The id of this host's network `host`, which clients send in place of its name.
    host_network: String,
}

impl FromRef<Parts> for Cluster {
    fn from_ref(parts: &Parts) -> Self {
        parts.cluster.clone()
    }
}

/// The routes, for a node that is in a cluster.
pub(crate) fn router(cluster: Cluster, scope: Scope, host_network: String) -> Router {
    Router::new()
        .route("/swarm", get(status::inspect))
        .route("/swarm/{verb}", get(status::refuse).post(status::refuse))
        .route("/nodes", get(node::list))
        .route("/nodes/{name}", get(node::inspect).delete(node::remove))
        .route("/nodes/{name}/update", post(node::update))
        .route("/services", get(service::list))
        .route("/services/create", post(service::create))
        .route("/services/{name}", get(service::inspect).delete(service::remove))
        .route("/services/{name}/update", post(service::update))
        .route("/services/{name}/logs", get(logs::of_service))
        .route("/tasks", get(task::list))
        .route("/tasks/{name}", get(task::inspect))
        .route("/tasks/{name}/logs", get(logs::of_task))
        .merge(files("secrets", FileKind::Secret))
        .merge(files("configs", FileKind::Config))
        .fallback(crate::server::unknown)
        .method_not_allowed_fallback(crate::server::unknown)
        .with_state(Parts { cluster, scope, host_network })
}

fn files(family: &str, kind: FileKind) -> Router<Parts> {
    Router::new()
        .route(&format!("/{family}"), get(file::list))
        .route(&format!("/{family}/create"), post(file::create))
        .route(&format!("/{family}/{{name}}"), get(file::inspect).delete(file::remove))
        .route(&format!("/{family}/{{name}}/update"), post(file::update))
        .layer(Extension(kind))
}

/// An object with the fields that all of Swarm's have.
fn object(id: &str, version: u64, (created_ms, updated_ms): (u64, u64), mut fields: Value) -> Value {
    if let Value::Object(fields) = &mut fields {
        fields.retain(|_, value| !value.is_null());
        fields.insert("ID".into(), id.into());
        fields.insert("Version".into(), json!({ "Index": version }));
        fields.insert("CreatedAt".into(), rfc3339(created_ms).into());
        fields.insert("UpdatedAt".into(), rfc3339(updated_ms).into());
    }
    fields
}

/// The version of the object that the client has read.
fn version(params: &Params) -> Result<u64, ApiError> {
    let given = text(params, "version").unwrap_or_default();
    let wrong =
        |_| ApiError::BadRequest(format!("invalid version {given:?}: send the object's Version.Index"));
    given.parse().map_err(wrong)
}

/// Refuses a change that is based on an older version of the object.
fn check_version(object: &str, read: u64, current: u64) -> Result<(), ApiError> {
    if read == current {
        return Ok(());
    }
    Err(tonic::Status::aborted(format!("{object} has changed since it was read; try again")).into())
}

/// The object with this id, else with this name, else the only one whose id begins so.
fn find<T>(
    kind: &str,
    wanted: &str,
    mut all: Vec<T>,
    id_and_name: impl Fn(&T) -> (&str, &str),
) -> Result<T, ApiError> {
    let by_id = all.iter().position(|one| id_and_name(one).0 == wanted);
    if let Some(at) = by_id.or_else(|| all.iter().position(|one| id_and_name(one).1 == wanted)) {
        return Ok(all.swap_remove(at));
    }
    all.retain(|one| !wanted.is_empty() && id_and_name(one).0.starts_with(wanted));
    if all.len() > 1 {
        let count = all.len();
        return Err(ApiError::BadRequest(format!("{kind} {wanted} is ambiguous ({count} matches found)")));
    }
    all.pop().ok_or_else(|| tonic::Status::not_found(format!("{kind} {wanted} not found")).into())
}

/// The filters that all lists have. Ids and names match by their beginning.
fn admits(filters: &Filters, id: &str, name: &str, labels: &HashMap<String, String>) -> bool {
    filters.admits("id", |wanted| id.starts_with(wanted))
        && filters.admits("name", |wanted| name.starts_with(wanted))
        && filters.admits_labels(&sorted(labels))
}

fn sorted(map: &HashMap<String, String>) -> BTreeMap<String, String> {
    map.clone().into_iter().collect()
}
