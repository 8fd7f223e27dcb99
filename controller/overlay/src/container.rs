//! Plain containers of nodes on networks of the cluster.

use std::net::IpAddr;

use controller_api::error::ApiError;
use controller_api::{convert, find};
use controller_ca::identity::known_node;
use controller_core::{Command, Event, NodeId, SpecError};
use proto::v1::membership_server::Membership;
use proto::{Reply, v1};
use tonic::{Request, Response};

use crate::{Context, fabric};

/// The most bytes of an id or a name, and the most of either in one request.
const MAX_NAME_LEN: usize = 253;
const MAX_NAMES: usize = 64;

pub(crate) async fn attach(
    context: &Context,
    node: NodeId,
    request: v1::JoinNetworkRequest,
) -> Result<v1::JoinNetworkResponse, ApiError> {
    let v1::JoinNetworkRequest { container_id, network, names, addresses } = request;
    let too_long = |text: &String| text.len() > MAX_NAME_LEN || text.chars().any(char::is_control);
    if container_id.is_empty() || names.len() > MAX_NAMES || names.iter().chain([&container_id]).any(too_long)
    {
        let rule = format!("ids and names have 1 to {MAX_NAME_LEN} bytes, and there are at most {MAX_NAMES}");
        return Err(SpecError { field: "names".to_owned(), rule }.into());
    }
    let parsed: Result<Vec<IpAddr>, _> = addresses.iter().map(|address| address.parse()).collect();
    let addresses = parsed.map_err(|_| SpecError {
        field: "addresses".to_owned(),
        rule: format!("{} is not a list of IP addresses", addresses.join(", ")),
    })?;
    let network = find::network(&context.store.state(), &network)?.id;
    let id = context.ids.task();
    let command = Command::AttachContainer { id, node, container: container_id, network, names, addresses };
    let events = context.store.propose_checked(command).await?;
    let state = context.store.state();
    let attached = events.iter().find_map(|event| match event {
        Event::ContainerAttached(id) => state.containers_on_node(&node).find(|known| known.id == *id),
        _ => None,
    });
    // Gone again when the node gave it back in this very moment.
    let attached = attached.ok_or_else(|| ApiError::not_found("container", id.as_str()))?;
    let network = state.network(&network).map(|network| fabric::fabric_network(network));
    Ok(v1::JoinNetworkResponse { network, addresses: convert::addresses(&attached.addresses) })
}

pub(crate) async fn detach(
    context: &Context,
    node: NodeId,
    request: v1::LeaveNetworksRequest,
) -> Result<v1::LeaveNetworksResponse, ApiError> {
    let v1::LeaveNetworksRequest { container_ids: containers, others } = request;
    // Mostly there is nothing to give back, and nothing to write.
    let state = context.store.state();
    if state.containers_on_node(&node).any(|known| containers.contains(&known.container) != others) {
        context.store.propose_checked(Command::DetachContainers { node, containers, others }).await?;
    }
    Ok(v1::LeaveNetworksResponse {})
}

#[tonic::async_trait]
impl Membership for Context {
    async fn join_network(&self, request: Request<v1::JoinNetworkRequest>) -> Reply<v1::JoinNetworkResponse> {
        let node = known_node(&self.store, request.extensions())?;
        Ok(Response::new(attach(self, node, request.into_inner()).await?))
    }

    async fn leave_networks(
        &self,
        request: Request<v1::LeaveNetworksRequest>,
    ) -> Reply<v1::LeaveNetworksResponse> {
        let node = known_node(&self.store, request.extensions())?;
        Ok(Response::new(detach(self, node, request.into_inner()).await?))
    }
}
