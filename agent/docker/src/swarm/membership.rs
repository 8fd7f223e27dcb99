//! `/swarm/init`, `/swarm/join`, `/swarm/leave` and `/swarm/unlock`, which the agent carries out itself. Their errors begin
//! with the sentences that scripts for Swarm look for.

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use proto::v1::{self, node::Availability};
use serde::Deserialize;
use tonic::{Code, Request, Status};

use super::settings::Spec;
use crate::body;
use crate::cluster::Cluster;
use crate::error::ApiError;
use crate::query::{Params, flag};
use crate::unserved::NOT_A_MANAGER;

const ALREADY_IN_A_SWARM: &str = "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and \
                                  join another one.";
const LEAVING_AS_MANAGER: &str =
    "You are attempting to leave the swarm on a node that is participating as a manager.";
const DEFAULT_POOL: &str = "10.0.0.0/8";
const DEFAULT_SUBNET_SIZE: u32 = 24;

/// The body of `init` or of `join`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Entry {
    listen_addr: String,
    advertise_addr: String,
    data_path_addr: String,
    availability: String,
    remote_addrs: Vec<String>,
    join_token: String,
    data_path_port: u32,
    default_addr_pool: Vec<String>,
    subnet_size: u32,
    force_new_cluster: bool,
    auto_lock_managers: bool,
    spec: Spec,
}

impl Entry {
    fn node(&self) -> Result<v1::NodeOptions, ApiError> {
        let availability = match self.availability.to_ascii_lowercase().as_str() {
            "" | "active" => Availability::Active,
            "pause" => Availability::Pause,
            "drain" => Availability::Drain,
            _ => {
                return Err(ApiError::BadRequest(
                    "invalid Availability: expected active, pause or drain".to_owned(),
                ));
            }
        };
        Ok(v1::NodeOptions {
            listen_address: self.listen_addr.clone(),
            advertise_address: self.advertise_addr.clone(),
            data_address: self.data_path_addr.clone(),
            availability: availability.into(),
            swarm_ports: true,
        })
    }
}

fn refused(status: Status) -> ApiError {
    if status.code() == Code::AlreadyExists { ApiError::NoSwarm(ALREADY_IN_A_SWARM) } else { status.into() }
}

/// `POST /swarm/init`: the answer is the node's ID.
pub(crate) async fn init(State(cluster): State<Cluster>, bytes: Bytes) -> Result<Json<String>, ApiError> {
    let asked: Entry = body::read(&bytes)?;
    let request = v1::InitClusterRequest {
        unlock_key: String::new(),
        trusted_networks: Vec::new(),
        node: Some(asked.node()?),
        autolock: asked.auto_lock_managers || asked.spec.autolock() == Some(true),
        settings: Some(asked.spec.changes(None)?),
        networks: Some(v1::SwarmNetworks {
            address_pools: match asked.default_addr_pool.is_empty() {
                true => vec![DEFAULT_POOL.to_owned()],
                false => asked.default_addr_pool,
            },
            subnet_size: if asked.subnet_size == 0 { DEFAULT_SUBNET_SIZE } else { asked.subnet_size },
            data_port: asked.data_path_port,
        }),
        force_new_cluster: asked.force_new_cluster,
    };
    let made = cluster.local().init_cluster(Request::new(request)).await.map_err(refused)?;
    Ok(Json(made.into_inner().node_id))
}

/// `POST /swarm/join`.
pub(crate) async fn join(State(cluster): State<Cluster>, bytes: Bytes) -> Result<StatusCode, ApiError> {
    let asked: Entry = body::read(&bytes)?;
    let node = Some(asked.node()?);
    let request = v1::JoinClusterRequest {
        node,
        controllers: asked.remote_addrs,
        token: asked.join_token,
        replaces: String::new(),
    };
    cluster.local().join_cluster(Request::new(request)).await.map_err(refused)?;
    Ok(StatusCode::OK)
}

/// `POST /swarm/leave`.
pub(crate) async fn leave(
    State(cluster): State<Cluster>,
    params: Params,
    _: Bytes,
) -> Result<StatusCode, ApiError> {
    let request = v1::LeaveClusterRequest { force: flag(&params, "force") };
    if !request.force && hosts_separate_controller(&cluster).await {
        let why =
            "Its controller is a service of its own, and would go on. Use `--force` to ignore this message.";
        return Err(Status::unavailable(format!("{LEAVING_AS_MANAGER} {why}")).into());
    }
    let Err(status) = cluster.local().leave_cluster(Request::new(request)).await else {
        return Ok(StatusCode::OK);
    };
    Err(match status.code() {
        Code::NotFound => ApiError::NoSwarm("This node is not part of a swarm"),
        Code::FailedPrecondition => {
            Status::unavailable(format!("{LEAVING_AS_MANAGER} {}", status.message())).into()
        }
        _ => status.into(),
    })
}

/// Whether this node is listed as a manager without being promoted.
async fn hosts_separate_controller(cluster: &Cluster) -> bool {
    let Some(member) = cluster.member().filter(|member| !member.is_promoted) else { return false };
    let nodes = cluster.best_effort(cluster.nodes()).await.unwrap_or_default();
    nodes.iter().any(|node| node.id == member.node_id && node.is_manager)
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Unlock {
    unlock_key: String,
}

/// `POST /swarm/unlock`.
pub(crate) async fn unlock(State(cluster): State<Cluster>, bytes: Bytes) -> Result<StatusCode, ApiError> {
    let Unlock { unlock_key } = body::read(&bytes)?;
    cluster.member().ok_or(ApiError::NoSwarm(NOT_A_MANAGER))?;
    match cluster.local().unlock_cluster(Request::new(v1::UnlockClusterRequest { unlock_key })).await {
        Ok(_) => Ok(StatusCode::OK),
        Err(status) if status.code() == Code::FailedPrecondition => {
            Err(ApiError::Conflict(status.message().to_owned()))
        }
        Err(status) => Err(status.into()),
    }
}
