//! The NodeEntry service: what a node asks for itself while it joins, and when it has been promoted.

use controller_api::convert;
use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_ca::identity::known_node;
use controller_core::{Availability, Command, Node, NodeStatus};
use controller_overlay::node_health;
use proto::v1::node_entry_server::NodeEntry;
use proto::{Reply, v1};
use tonic::{Request, Response};

use crate::Context;

impl Context {
    fn caller(&self, extensions: &http::Extensions) -> Result<Node, ApiError> {
        let id = known_node(&self.store, extensions)?;
        let node = self.store.state().node(&id).map(|node| Node::clone(node));
        node.ok_or_else(|| ApiError::not_found("node", id.as_str()))
    }

    /// The caller, if it has had no session yet. Later, only managers decide about a node.
    fn newcomer(&self, extensions: &http::Extensions) -> Result<Node, ApiError> {
        let node = self.caller(extensions)?;
        if node.status != NodeStatus::Unknown {
            return Err(ApiError::Precondition(format!("node {} has already joined", node.name)));
        }
        Ok(node)
    }

    async fn propose(&self, command: Command) -> Result<(), ApiError> {
        self.store.propose_checked(command).await?;
        Ok(())
    }
}

#[tonic::async_trait]
impl NodeEntry for Context {
    async fn complete_join(
        &self,
        request: Request<v1::CompleteJoinRequest>,
    ) -> Reply<v1::CompleteJoinResponse> {
        let node = self.newcomer(request.extensions())?;
        let wanted = convert::availability(request.into_inner().availability).map_err(ApiError::from)?;
        if wanted != Availability::Active {
            let labels = std::collections::BTreeMap::new();
            self.propose(Command::UpdateNode {
                id: node.id,
                availability: Some(wanted),
                labels,
                at: clock(),
            })
            .await?;
        }
        Ok(Response::new(v1::CompleteJoinResponse { is_manager: node.promoted }))
    }

    async fn check_join(&self, request: Request<v1::CheckJoinRequest>) -> Reply<v1::GetNodeHealthResponse> {
        let id = known_node(&self.store, request.extensions())?;
        Ok(Response::new(node_health::describe(&self.store, &self.observations, id, true).await))
    }

    async fn cancel_join(&self, request: Request<v1::CancelJoinRequest>) -> Reply<v1::CancelJoinResponse> {
        let node = self.newcomer(request.extensions())?;
        if node.promoted {
            self.propose(Command::DemoteNode { id: node.id }).await?;
        }
        self.propose(Command::RemoveNode { id: node.id, force: false, at: clock() }).await?;
        Ok(Response::new(v1::CancelJoinResponse {}))
    }

    async fn create_controller_token(
        &self,
        request: Request<v1::CreateControllerTokenRequest>,
    ) -> Reply<v1::CreateControllerTokenResponse> {
        let node = self.caller(request.extensions())?;
        if !node.promoted {
            return Err(ApiError::Denied(format!("node {} is not a manager", node.name)).into());
        }
        let token = self.ca.make_token().map_err(ApiError::from)?;
        self.propose(Command::CreateControllerToken { node: node.id, hash: token.secret_hash() }).await?;
        let node_address = node.description.address;
        Ok(Response::new(v1::CreateControllerTokenResponse { token: token.to_string(), node_address }))
    }
}
