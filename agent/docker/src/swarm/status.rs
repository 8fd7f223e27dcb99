//! `/swarm`, and what `/info` and `/_ping` say of the cluster. To Docker's clients a node with a grant is a manager, and a
//! node without one is a worker.

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::Method;
use proto::v1;
use serde_json::{Value, json};

use super::object::{node_address, object};
use crate::body::discard;
use crate::cluster::{Cluster, call};
use crate::error::ApiError;

/// The header `Swarm` of `/_ping`, from what is known without asking.
pub(crate) fn header(cluster: &Cluster) -> &'static str {
    match cluster.member() {
        None => "inactive",
        Some(_) if cluster.lacks_grant() => "active/worker",
        Some(_) => "active/manager",
    }
}

/// The field `Swarm` of `/info`; `None` outside a cluster.
pub(crate) async fn info(cluster: &Cluster) -> Option<Value> {
    let member = cluster.member()?;
    let managers: Vec<Value> =
        member.controllers.iter().map(|address| json!({ "NodeID": "", "Addr": address })).collect();
    let mut info = json!({
        "NodeID": member.node_id,
        "NodeAddr": "",
        "LocalNodeState": "active",
        "ControlAvailable": false,
        "Error": "",
        "RemoteManagers": managers,
    });
    match cluster.best_effort(async { tokio::try_join!(describe(cluster), cluster.nodes()) }).await {
        Ok((described, nodes)) => {
            let own = nodes.iter().find(|node| node.id == member.node_id);
            info["NodeAddr"] = own.map(node_address).unwrap_or_default().into();
            info["ControlAvailable"] = true.into();
            info["Nodes"] = nodes.len().into();
            info["Managers"] = member.controllers.len().into();
            info["Cluster"] = described;
        }
        Err(error) => info["Error"] = error.message().into(),
    }
    Some(info)
}

async fn describe(cluster: &Cluster) -> Result<Value, ApiError> {
    let known = call!(cluster, control.get_cluster(v1::GetClusterRequest {}))?;
    let expiry = u64::from(known.certificate_expiry_hours).saturating_mul(3_600_000_000_000);
    let fields = json!({
        "Spec": {
            "Name": "default",
            "Labels": {},
            "Orchestration": {},
            "Raft": {},
            "Dispatcher": {},
            "CAConfig": { "NodeCertExpiry": expiry },
            "TaskDefaults": {},
            "EncryptionConfig": {},
        },
        "TLSInfo": {},
    });
    Ok(object(&known.id, known.applied_index, 0, 0, fields))
}

/// `GET /swarm`. A node is never given join tokens.
pub(crate) async fn inspect(State(cluster): State<Cluster>) -> Result<Json<Value>, ApiError> {
    let mut described = describe(&cluster).await?;
    described["JoinTokens"] = json!({ "Worker": "", "Manager": "" });
    Ok(Json(described))
}

/// `/swarm/init` and the other calls that manage the cluster itself.
pub(crate) async fn refuse(method: Method, Path(verb): Path<String>, body: Body) -> ApiError {
    discard(body.into_data_stream()).await;
    let instead = match verb.as_str() {
        "init" => "this node is already in a cluster; `controller init` creates a new one",
        "join" => {
            "this node is already in a cluster; others join with `ctl cluster token` and `agent --join`"
        }
        "leave" => "run `ctl node drain NODE`, stop the agent, then run `ctl node rm NODE`",
        "update" | "unlock" | "unlockkey" => "manage settings, tokens and keys with `ctl cluster`",
        _ => return ApiError::NoSuchPage,
    };
    tonic::Status::unimplemented(format!("{method} /swarm/{verb} is not supported by Roadstead: {instead}"))
        .into()
}
