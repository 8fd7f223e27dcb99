//! The Swarm service: the cluster's settings and join tokens as Docker's clients know them, and the roles of nodes.

use std::time::Duration;

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_consensus::store::ProposeError;
use controller_core::object::{SwarmChange, SwarmNetworks};
use controller_core::reconcile::reaper::HISTORY;
use controller_core::{Command, Node, NodeId, Refusal, SpecError};
use proto::v1::swarm_server::Swarm;
use proto::{Reply, v1};
use tonic::{Request, Response, Status};

use super::controller::spare;
use crate::Context;

/// For a promoted node's agent to start its controller.
const START_TIMEOUT: Duration = Duration::from_secs(15);
/// For Raft's group to follow a change of role. It goes on by itself afterwards.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(8);
const POLL: Duration = Duration::from_millis(25);
/// The first generation of agents that run controllers.
const RUNS_CONTROLLERS: u32 = 7;

#[tonic::async_trait]
impl Swarm for Context {
    async fn get_swarm(&self, _: Request<v1::GetSwarmRequest>) -> Reply<v1::GetSwarmResponse> {
        let state = self.store.state();
        let cluster = state.cluster().ok_or(ApiError::NotLeading)?;
        let swarm = &cluster.swarm;
        let (pools, subnet_size) = self.pools.shown(&state);
        Ok(Response::new(v1::GetSwarmResponse {
            cluster_id: cluster.id.to_string(),
            version: swarm.version,
            created_at_ms: cluster.created_at.0,
            updated_at_ms: swarm.updated_at.unwrap_or(cluster.created_at).0,
            settings: Some(v1::SwarmSettings {
                task_history: swarm.task_history.or(HISTORY.try_into().ok()),
                lost_after_seconds: cluster.lease().as_secs().try_into().ok(),
                certificate_expiry_hours: (cluster.absence().as_secs() / 3600).try_into().ok(),
                docker_spec: Some(swarm.docker_spec.clone()),
            }),
            networks: Some(v1::SwarmNetworks {
                address_pools: pools.iter().map(ToString::to_string).collect(),
                subnet_size: subnet_size.into(),
                data_port: swarm.networks.data_port,
            }),
            autolock: cluster.unlock_key.is_some(),
            root_pem: self.ca.root_pem(),
            root_is_changing: cluster.root_is_changing(),
        }))
    }

    async fn update_swarm(&self, request: Request<v1::UpdateSwarmRequest>) -> Reply<v1::UpdateSwarmResponse> {
        let caller = Caller::of(request.extensions())?;
        update(self, &caller, request.into_inner()).await?;
        Ok(Response::new(v1::UpdateSwarmResponse {}))
    }

    async fn show_join_tokens(
        &self,
        request: Request<v1::ShowJoinTokensRequest>,
    ) -> Reply<v1::ShowJoinTokensResponse> {
        let caller = Caller::of(request.extensions())?;
        let context = self;
        let read =
            || context.store.state().cluster().map(|cluster| cluster.swarm.clone()).unwrap_or_default();
        let swarm = read();
        let missing = v1::UpdateSwarmRequest {
            version: swarm.version,
            rotate_worker_token: swarm.worker_token.is_none(),
            rotate_manager_token: swarm.manager_token.is_none(),
            ..Default::default()
        };
        if missing.rotate_worker_token || missing.rotate_manager_token {
            match update(context, &caller, missing).await {
                // Another call has created them.
                Ok(()) | Err(ApiError::Propose(ProposeError::Refused(Refusal::Stale { .. }))) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let swarm = read();
        let shown = |token| context.ca.show_swarm_token(&token?);
        Ok(Response::new(v1::ShowJoinTokensResponse {
            worker: shown(swarm.worker_token).ok_or(ApiError::NotLeading)?,
            manager: shown(swarm.manager_token).ok_or(ApiError::NotLeading)?,
        }))
    }

    async fn set_node_role(
        &self,
        request: Request<v1::SetNodeRoleRequest>,
    ) -> Reply<v1::SetNodeRoleResponse> {
        let caller = Caller::of(request.extensions())?;
        let v1::SetNodeRoleRequest { node, manager, controller } = request.into_inner();
        let state = self.store.state();
        // Ids come before names: a node can name itself after the id of another.
        let by_id = node.parse().ok().and_then(|id| state.node(&id));
        let found = by_id.or_else(|| state.node_by_name(&node));
        let found = found.ok_or_else(|| ApiError::unknown(&state, "node", &node))?;
        match manager {
            true => promote(self, &caller, found, (controller != 0).then_some(controller)).await?,
            false => demote(self, &caller, found).await?,
        }
        Ok(Response::new(v1::SetNodeRoleResponse {}))
    }
}

async fn update(context: &Context, caller: &Caller, request: v1::UpdateSwarmRequest) -> Result<(), ApiError> {
    let token = |rotate: bool| rotate.then(|| context.ca.make_swarm_token()).transpose();
    let settings = request.settings.unwrap_or_default();
    let change = SwarmChange {
        version: request.version,
        task_history: settings.task_history,
        lost_after_seconds: settings.lost_after_seconds,
        absence_hours: settings.certificate_expiry_hours,
        docker_spec: settings.docker_spec,
        networks: request.networks.as_ref().map(networks).transpose()?,
        worker_token: token(request.rotate_worker_token)?,
        manager_token: token(request.rotate_manager_token)?,
    };
    context.store.propose_as(caller, Command::UpdateSwarm { change: Box::new(change), at: clock() }).await?;
    Ok(())
}

fn networks(asked: &v1::SwarmNetworks) -> Result<SwarmNetworks, SpecError> {
    let pools: Result<_, _> =
        asked.address_pools.iter().map(|pool| pool.parse::<controller_core::Subnet>()).collect();
    Ok(SwarmNetworks {
        address_pools: pools
            .map_err(|error| SpecError { field: "address_pools".to_owned(), rule: error.to_string() })?,
        subnet_size: asked.subnet_size,
        data_port: asked.data_port,
    })
}

/// Promotes a node. If it is up, this waits for its controller, and undoes the promotion when none comes.
async fn promote(
    context: &Context,
    caller: &Caller,
    node: &Node,
    running: Option<u64>,
) -> Result<(), ApiError> {
    let Node { id, name, .. } = node;
    let store = &context.store;
    if node.promoted && running.is_none() {
        return Ok(());
    }
    if running.is_none()
        && let Some(number) = store.state().controllers().find(|one| node.hosts(one)).map(|one| one.number)
    {
        return Err(ApiError::Precondition(format!(
            "node {name} was not promoted: controller {number} runs on its host, but not under its agent, which will not \
             start it after a reboot. Either run that controller as a service (roadstead-controller), or replace it: promote \
             another node, run `ctl controller rm {number}`, and promote {name} again"
        )));
    }
    if node.description.agent_generation < RUNS_CONTROLLERS && running.is_none() {
        return Err(ApiError::Precondition(format!(
            "the agent of node {name} is too old to run a controller, or has never connected: upgrade or start it first"
        )));
    }
    store.propose_as(caller, Command::PromoteNode { id: *id, controller: running }).await?;
    if !node.is_ready() {
        return Ok(());
    }
    if !wait_until(START_TIMEOUT, || number_of(context, id).is_some()).await {
        store.propose_as(caller, Command::DemoteNode { id: *id }).await?;
        return Err(ApiError::Precondition(format!(
            "node {name} did not start a controller, and stays a worker; its agent's log says why"
        )));
    }
    let votes = |number| store.group().members.iter().any(|member| member.id == number && member.voter);
    wait_until(MEMBERSHIP_TIMEOUT, || number_of(context, id).is_some_and(votes)).await;
    Ok(())
}

async fn demote(context: &Context, caller: &Caller, node: &Node) -> Result<(), Status> {
    let store = &context.store;
    let state = store.state();
    let name = &node.name;
    let hosted =
        state.controllers().find(|controller| node.hosts(controller)).map(|controller| controller.number);
    if hosted.is_some() && state.controllers().count() == 1 {
        return Err(Status::failed_precondition(
            "attempting to demote the last manager of the swarm: promote another node first",
        ));
    }
    if !node.promoted {
        let Some(number) = hosted else { return Ok(()) };
        return Err(Status::failed_precondition(format!(
            "the controller on node {name} is a service of its own; remove it with: ctl controller rm {number}"
        )));
    }
    let number = number_of(context, &node.id);
    number.map(|number| spare(context, number)).transpose()?;
    store.propose_as(caller, Command::DemoteNode { id: node.id }).await.map_err(ApiError::from)?;
    // So that the next change is judged by the group as it will be. A leader that was demoted hands over instead.
    let has_left = || store.group().members.iter().all(|member| Some(member.id) != number);
    let status = || store.status();
    wait_until(MEMBERSHIP_TIMEOUT, || {
        has_left() || status().leader.is_some_and(|leader| leader != status().id)
    })
    .await;
    Ok(())
}

fn number_of(context: &Context, node: &NodeId) -> Option<u64> {
    context.store.state().controller_run_by(node).map(|controller| controller.number)
}

/// Whether the condition came true in time.
async fn wait_until(limit: Duration, condition: impl Fn() -> bool) -> bool {
    let polling = async move {
        while !condition() {
            tokio::time::sleep(POLL).await;
        }
    };
    tokio::time::timeout(limit, polling).await.is_ok()
}
