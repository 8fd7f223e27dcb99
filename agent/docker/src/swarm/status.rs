//! `/swarm` with its settings, tokens and unlock key, and what `/info` and `/_ping` say of the cluster. To Docker's clients a
//! node that is promoted or has a grant is a manager, and any other is a worker.

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use proto::v1;
use serde_json::{Value, json};
use tonic::Code;

use super::object::{object, version};
use super::settings::{self, Spec};
use crate::body;
use crate::cluster::{Cluster, LOCKED, call};
use crate::error::ApiError;
use crate::query::{Params, flag};
use crate::state::{Scope, Settings};

/// How an unlock key begins, for `ctl` and for Docker's clients. Controllers read both.
const KEY_PREFIX: &str = "RDUL1-";
const SWARM_KEY_PREFIX: &str = "SWMKEY-1-";

/// The header `Swarm` of `/_ping`, from what is known without asking.
pub(crate) fn header(cluster: &Cluster) -> &'static str {
    match cluster.member() {
        None => "inactive",
        Some(member) if member.is_locked => "locked",
        Some(member) if cluster.lacks_grant() && !member.is_promoted => "active/worker",
        Some(_) => "active/manager",
    }
}

/// The field `Swarm` of `/info`; `None` outside a cluster.
pub(crate) async fn info(cluster: &Cluster) -> Option<Value> {
    let member = cluster.member()?;
    let manager = |one: &v1::ManagerAddress| json!({ "NodeID": one.node_id, "Addr": one.address });
    let mut info = json!({
        "NodeID": member.node_id,
        "NodeAddr": member.address.rsplit_once(':').map_or("", |(host, _)| host.trim_matches(['[', ']'])),
        "LocalNodeState": if member.is_locked { "locked" } else { "active" },
        "ControlAvailable": member.is_promoted && !member.is_locked,
        "Error": if member.is_locked { LOCKED } else { member.problem.as_str() },
        "RemoteManagers": member.controllers.iter().map(manager).collect::<Vec<_>>(),
    });
    match cluster.best_effort(async { tokio::try_join!(describe(cluster), cluster.nodes()) }).await {
        Ok((described, nodes)) => {
            info["ControlAvailable"] = true.into();
            info["Nodes"] = nodes.len().into();
            info["Managers"] = member.controllers.len().into();
            info["Cluster"] = described;
        }
        // Nothing is wrong with a worker.
        Err(_) if member.connected && cluster.lacks_grant() || info["Error"] != "" => {}
        Err(error) => info["Error"] = error.message().into(),
    }
    Some(info)
}

async fn describe(cluster: &Cluster) -> Result<Value, ApiError> {
    let swarm = match call!(cluster, swarm.get_swarm(v1::GetSwarmRequest {})) {
        // A controller of an earlier version.
        Err(ApiError::Cluster(status)) if status.code() == Code::Unimplemented => {
            let cluster_id = call!(cluster, control.get_cluster(v1::GetClusterRequest {}))?.id;
            v1::GetSwarmResponse { cluster_id, ..Default::default() }
        }
        answer => answer?,
    };
    let networks = swarm.networks.unwrap_or_default();
    let own_port = || cluster.member().map_or(0, |member| member.data_port.into());
    let fields = json!({
        "Spec": settings::shown(&swarm.settings.unwrap_or_default(), swarm.autolock),
        "TLSInfo": { "TrustRoot": swarm.root_pem },
        "RootRotationInProgress": swarm.root_is_changing,
        "DefaultAddrPool": networks.address_pools,
        "SubnetSize": networks.subnet_size,
        "DataPathPort": if networks.data_port == 0 { own_port() } else { networks.data_port },
    });
    Ok(object(&swarm.cluster_id, swarm.version, swarm.created_at_ms, swarm.updated_at_ms, fields))
}

/// `GET /swarm`. The join tokens are for the read-write sockets of managers only.
pub(crate) async fn inspect(State(socket): State<Settings>) -> Result<Json<Value>, ApiError> {
    let cluster = &socket.cluster;
    // First, because creating them changes the version.
    let tokens = match socket.scope {
        Scope::Read => Ok(v1::ShowJoinTokensResponse::default()),
        Scope::All => call!(cluster, swarm.show_join_tokens(v1::ShowJoinTokensRequest {})),
    };
    let tokens = match tokens {
        Err(ApiError::Cluster(status))
            if matches!(
                status.code(),
                Code::PermissionDenied | Code::Unimplemented | Code::FailedPrecondition
            ) =>
        {
            v1::ShowJoinTokensResponse::default()
        }
        tokens => tokens?,
    };
    let mut described = describe(cluster).await?;
    described["JoinTokens"] = json!({ "Worker": tokens.worker, "Manager": tokens.manager });
    Ok(Json(described))
}

/// `POST /swarm/update`.
pub(crate) async fn update(
    State(cluster): State<Cluster>,
    params: Params,
    bytes: Bytes,
) -> Result<StatusCode, ApiError> {
    let spec: Spec = body::read(&bytes)?;
    let current = call!(cluster, swarm.get_swarm(v1::GetSwarmRequest {}))?;
    let locked = spec.autolock().unwrap_or(current.autolock);
    let another_key = locked && flag(&params, "rotateManagerUnlockKey");
    let request = v1::UpdateSwarmRequest {
        version: version(&params)?,
        settings: Some(spec.changes(current.settings.as_ref())?),
        networks: None,
        rotate_worker_token: flag(&params, "rotateWorkerToken"),
        rotate_manager_token: flag(&params, "rotateManagerToken"),
    };
    call!(cluster, swarm.update_swarm(request))?;
    if locked != current.autolock || another_key {
        call!(cluster, key_lock.lock_keys(v1::LockKeysRequest { locked, another_key }))?;
    }
    Ok(StatusCode::OK)
}

/// `GET /swarm/unlockkey`: empty without autolock.
pub(crate) async fn unlock_key(State(cluster): State<Cluster>) -> Result<Json<Value>, ApiError> {
    let key = call!(cluster, key_lock.show_unlock_key(v1::ShowUnlockKeyRequest {}))?.unlock_key;
    Ok(Json(json!({ "UnlockKey": key.replacen(KEY_PREFIX, SWARM_KEY_PREFIX, 1) })))
}
