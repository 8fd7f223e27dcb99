//! The Recoveries service: the progress of a recovery, the replacement of a host, and the end of a rehearsal.

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_core::command::recovery::RecoveryChange;
use controller_core::lost_hosts::{health, volumes};
use controller_core::recovery::{self, hosts};
use controller_core::{State, try_apply};
use proto::v1::recoveries_server::Recoveries;
use proto::{Reply, v1};
use tonic::{Request, Response};

use super::controller::spare;
use crate::Context;
use crate::recovery::{living_former_nodes, lost_node};

#[tonic::async_trait]
impl Recoveries for Context {
    async fn get_recovery(&self, _: Request<v1::GetRecoveryRequest>) -> Reply<v1::GetRecoveryResponse> {
        let state = self.store.state();
        let obstacle = health::obstacle(&state).unwrap_or_default();
        let refilled =
            state.protection().replacements.refills.iter().map(|(name, refill)| v1::RefilledVolume {
                name: name.clone(),
                at_ms: refill.at.0,
                data_of_ms: refill.data_of.unwrap_or_default().0,
            });

        Ok(Response::new(v1::GetRecoveryResponse {
            waits_for: obstacle.summary,
            command: obstacle.command,
            needs_user: obstacle.needs_user,
            volumes_left: volumes::waiting(&state).map(|(name, _)| name.clone()).collect(),
            refilled: refilled.collect(),
            is_rehearsal: recovery::is_rehearsal(&state),
            now_ms: clock().0,
        }))
    }

    async fn replace_node(&self, request: Request<v1::ReplaceNodeRequest>) -> Reply<v1::ReplaceNodeResponse> {
        let caller = Caller::of(request.extensions())?;
        let request = request.into_inner();
        let state = self.store.state();
        let name = name_of(&state, &request.node);

        let hosted = state.node_by_name(&name).and_then(|node| state.controller_run_by(&node.id));
        let command = recovery::command(RecoveryChange::ReplaceNode { name: name.clone() }, clock());
        let mut after = state.clone();
        try_apply(&mut after, &command).map_err(ApiError::from)?;
        if let Some(controller) = hosted {
            spare(self, controller.number)?;
        }

        if !request.dry_run {
            self.store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        }
        let node = v1::LostNode {
            is_manager: hosts::was_manager(&state, &name),
            ..lost_node(&after, &name, |holder| !hosts::is_awaited(&after, holder))
        };
        Ok(Response::new(v1::ReplaceNodeResponse { node: Some(node) }))
    }

    async fn take_over(&self, request: Request<v1::TakeOverRequest>) -> Reply<v1::TakeOverResponse> {
        let caller = Caller::of(request.extensions())?;
        let state = self.store.state();
        if recovery::is_rehearsal(&state) && !request.get_ref().force {
            check_old_hosts_are_off(self, &state).await?;
        }

        let command = recovery::command(RecoveryChange::TakeOver, clock());
        if request.get_ref().dry_run {
            try_apply(&mut state.clone(), &command).map_err(ApiError::from)?;
        } else {
            self.store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        }
        Ok(Response::new(v1::TakeOverResponse {}))
    }
}

async fn check_old_hosts_are_off(context: &Context, state: &State) -> Result<(), ApiError> {
    let alive = living_former_nodes(&context.controllers, state).await;
    let Some(first) = alive.first() else { return Ok(()) };

    Err(ApiError::Precondition(format!(
        "node {first} of the old cluster is alive, and has newer data than this copy. To keep that, end the copy with `ctl \
         cluster leave --force`, and restore without --rehearse. To go on with the copy, switch all old hosts off, or add --force"
    )))
}

/// The name of the node with this ID, or else the text itself: the node may have been removed.
fn name_of(state: &State, text: &str) -> String {
    let by_id = text.parse().ok().and_then(|id| state.node(&id));
    by_id.map_or_else(|| format!("{text:.64}"), |node| node.name.clone())
}
