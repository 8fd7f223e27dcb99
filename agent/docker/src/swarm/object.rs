//! What Swarm's objects have in common: metadata, versions, filters, and a few parts of their JSON.

use std::collections::{BTreeMap, HashMap};

use proto::v1;
use serde_json::{Value, json};

use crate::error::ApiError;
use crate::query::{Filters, Params, text};
use crate::time::rfc3339;

/// Adds the metadata of a Swarm object to `fields`, and leaves out those that are null.
pub(super) fn object(id: &str, version: u64, created_ms: u64, updated_ms: u64, mut fields: Value) -> Value {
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
pub(super) fn version(params: &Params) -> Result<u64, ApiError> {
    let given = text(params, "version").unwrap_or_default();
    let wrong =
        |_| ApiError::BadRequest(format!("invalid version {given:?}: send the object's Version.Index"));
    given.parse().map_err(wrong)
}

/// Refuses a change that is based on an older version of the object.
pub(super) fn check_version(object: &str, read: u64, current: u64) -> Result<(), ApiError> {
    if read == current {
        return Ok(());
    }
    Err(tonic::Status::aborted(format!("{object} has changed since it was read; read it again and retry"))
        .into())
}

/// The filters that all lists have. Ids and names match by their beginning.
pub(super) fn admits(filters: &Filters, id: &str, name: &str, labels: &HashMap<String, String>) -> bool {
    filters.admits("id", |wanted| id.starts_with(wanted))
        && filters.admits("name", |wanted| name.starts_with(wanted))
        && filters.admits_labels(&sorted(labels))
}

pub(super) fn sorted(map: &HashMap<String, String>) -> BTreeMap<String, String> {
    map.clone().into_iter().collect()
}

/// A node's IP address.
pub(super) fn node_address(node: &v1::Node) -> &str {
    node.address.rsplit_once(':').map_or("", |(host, _)| host.trim_matches(['[', ']']))
}

/// GPUs and their like, as Swarm lists them.
pub(super) fn generic_resources(resources: &[v1::GenericResource]) -> Vec<Value> {
    let mut shown = Vec::new();
    for v1::GenericResource { kind, count, names } in resources {
        shown.extend(
            (*count > 0).then(|| json!({ "DiscreteResourceSpec": { "Kind": kind, "Value": count } })),
        );
        shown
            .extend(names.iter().map(|name| json!({ "NamedResourceSpec": { "Kind": kind, "Value": name } })));
    }
    shown
}
