//! `/nodes`. A node whose host runs a controller is a manager.

use std::collections::BTreeMap;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use proto::v1::{self, node::Availability};
use serde::Deserialize;
use serde_json::{Value, json};

use super::object::{admits, check_version, generic_resources, node_address, object, sorted, version};
use super::{lookup, spec};
use crate::body;
use crate::cluster::{Cluster, call};
use crate::error::ApiError;
use crate::query::{Filters, Params, flag};

const FILTERS: [&str; 6] = ["id", "label", "membership", "name", "node.label", "role"];
const AVAILABILITIES: [(&str, Availability); 3] =
    [("active", Availability::Active), ("pause", Availability::Pause), ("drain", Availability::Drain)];
/// The label that stores `Spec.Name`, a second name for people beside the host name.
const NAME_LABEL: &str = "roadstead.display-name";

/// `GET /nodes`.
pub(crate) async fn list(State(cluster): State<Cluster>, params: Params) -> Result<Json<Value>, ApiError> {
    let filters = Filters::of(&params, &FILTERS)?;
    let fits = |node: &&v1::Node| {
        let mut names = node.labels.get(NAME_LABEL).into_iter().chain([&node.name]);
        names.any(|name| admits(&filters, &node.id, name, &node.agent_labels))
            && filters.admits("role", |wanted| wanted == role(node))
            && filters.admits("membership", |membership| membership == "accepted")
            && filters.admits_labels_by("node.label", &sorted(&node.labels))
    };
    Ok(Json(cluster.nodes().await?.iter().filter(fits).map(shown).collect()))
}

/// `GET /nodes/{name}`.
pub(crate) async fn inspect(
    State(cluster): State<Cluster>,
    Path(name): Path<String>,
) -> Result<Json<Value>, ApiError> {
    Ok(Json(shown(&lookup::node(&cluster, &name).await?)))
}

/// The labels that people have set, without those of the agent's command line.
fn own_labels(node: &v1::Node) -> BTreeMap<String, String> {
    let mut labels = sorted(&node.labels);
    labels.retain(|name, value| node.agent_labels.get(name) != Some(value));
    labels
}

fn role(node: &v1::Node) -> &'static str {
    if node.is_manager { "manager" } else { "worker" }
}

fn manager_status(status: &v1::ManagerStatus) -> Value {
    let reachability = match status.is_reachable {
        Some(true) => "reachable",
        Some(false) => "unreachable",
        None => "unknown",
    };
    let mut shown = json!({ "Reachability": reachability, "Addr": status.address });
    if status.is_leader {
        shown["Leader"] = true.into();
    }
    shown
}

fn shown(node: &v1::Node) -> Value {
    let capacity = node.capacity.unwrap_or_default();
    let state = match node.status() {
        v1::node::Status::Unknown => "unknown",
        v1::node::Status::Ready => "ready",
        v1::node::Status::Down => "down",
    };
    let availability = spec::word(&AVAILABILITIES, node.availability());
    let mut labels = own_labels(node);
    let name = labels.remove(NAME_LABEL);
    let mut spec = json!({ "Labels": labels, "Role": role(node), "Availability": availability });
    if let Some(name) = name {
        spec["Name"] = name.into();
    }
    let fields = json!({
        "Spec": spec,
        "ManagerStatus": node.manager.as_ref().map(manager_status),
        "Description": {
            "Hostname": node.name,
            "Platform": { "Architecture": node.architecture, "OS": "linux" },
            "Resources": {
                "NanoCPUs": capacity.nano_cpus,
                "MemoryBytes": capacity.memory_bytes,
                "GenericResources": generic_resources(&node.generic_resources),
            },
            "Engine": { "EngineVersion": node.agent_version, "Labels": node.agent_labels },
            "TLSInfo": {},
        },
        "Status": { "State": state, "Message": node.status_message, "Addr": node_address(node) },
    });
    object(&node.id, node.version, node.joined_at_ms, node.joined_at_ms, fields)
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct NodeSpec {
    name: String,
    labels: BTreeMap<String, String>,
    role: String,
    availability: String,
}

/// `POST /nodes/{name}/update`.
pub(crate) async fn update(
    State(cluster): State<Cluster>,
    Path(name): Path<String>,
    params: Params,
    bytes: Bytes,
) -> Result<StatusCode, ApiError> {
    let mut asked: NodeSpec = body::read(&bytes)?;
    let node = lookup::node(&cluster, &name).await?;
    check_version(&format!("node {}", node.name), version(&params)?, node.version)?;
    let is_manager = spec::choice("Role", &[("worker", false), ("manager", true)], &asked.role)?;
    if !asked.name.is_empty() {
        asked.labels.insert(NAME_LABEL.to_owned(), asked.name);
    }
    let availability = spec::choice("Availability", &AVAILABILITIES, &asked.availability)?;
    let before = own_labels(&node);
    let request = v1::UpdateNodeRequest {
        node: node.id.clone(),
        availability: (!asked.availability.is_empty()).then_some(availability.into()),
        remove_labels: before.keys().filter(|name| !asked.labels.contains_key(*name)).cloned().collect(),
        set_labels: asked
            .labels
            .into_iter()
            .filter(|(name, value)| before.get(name) != Some(value))
            .collect(),
    };
    call!(cluster, steer.update_node(request))?;
    if !asked.role.is_empty() && is_manager != node.is_manager {
        let role = v1::SetNodeRoleRequest { node: node.id, manager: is_manager, controller: 0 };
        call!(cluster, swarm.set_node_role(role))?;
    }
    Ok(StatusCode::OK)
}

/// `DELETE /nodes/{name}`.
pub(crate) async fn remove(
    State(cluster): State<Cluster>,
    Path(name): Path<String>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    let node = lookup::node(&cluster, &name).await?;
    if node.is_manager {
        let why =
            format!("node {} is a manager and must be demoted to a worker before it is removed", node.name);
        return Err(ApiError::BadRequest(why));
    }
    let request = v1::RemoveNodeRequest { node: node.id, force: flag(&params, "force") };
    call!(cluster, steer.remove_node(request))?;
    Ok(StatusCode::OK)
}
