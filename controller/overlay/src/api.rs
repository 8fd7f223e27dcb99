//! Networks of the cluster. A range that is not named is chosen here, from the pool that this controller was given, and
//! becomes part of what is proposed.

use std::time::Duration;

use controller_api::error::ApiError;
use controller_api::{convert, find};
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_consensus::store::ProposeError;
use controller_core::{Command, Network, State};
use proto::v1;

use crate::Context;

/// How often a range is chosen anew because somebody else got it first.
const ATTEMPTS: usize = 5;
/// How long a removal waits for containers to leave the network. Nodes report those that were removed a second later.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);

/// Handles `Control/CreateNetwork`.
pub async fn create(
    context: &Context,
    caller: &Caller,
    request: v1::CreateNetworkRequest,
) -> Result<v1::CreateNetworkResponse, ApiError> {
    let wanted = request.spec.unwrap_or_default();
    let ipv4 = !wanted.no_ipv4;
    let ipv6 = wanted.ipv6;
    let asked = convert::network_spec(wanted)?;
    for attempt in 1.. {
        let mut spec = asked.clone();
        let id = context.ids.network();
        context
            .pools
            .complete(&context.store.state(), &mut spec, ipv4, ipv6)
            .map_err(ProposeError::Refused)?;
        let chosen = spec != asked;
        match context.store.propose_as(caller, Command::CreateNetwork { id, spec, at: clock() }).await {
            Err(ProposeError::Refused(controller_core::Refusal::RangeTaken { .. }))
                if chosen && attempt < ATTEMPTS => {}
            outcome => {
                outcome?;
                let state = context.store.state();
                let network = find::network(&state, id.as_str())?;
                return Ok(v1::CreateNetworkResponse { network: Some(convert::network(&state, network)) });
            }
        }
    }
    Err(ApiError::NotLeading)
}

/// Handles `Control/ListNetworks`.
pub fn list(context: &Context, request: &v1::ListNetworksRequest) -> v1::ListNetworksResponse {
    let state = context.store.state();
    let shown = state.networks().filter(|network| matches(&state, network, &request.filters));
    let mut networks: Vec<_> = shown.map(|network| convert::network(&state, network)).collect();
    networks.sort_by_key(|network| network.spec.as_ref().map(|spec| spec.name.clone()));
    v1::ListNetworksResponse { networks }
}

/// Handles `Control/GetNetwork`.
pub fn get(context: &Context, request: &v1::GetNetworkRequest) -> Result<v1::GetNetworkResponse, ApiError> {
    let state = context.store.state();
    let network = find::network(&state, &request.network)?;
    Ok(v1::GetNetworkResponse { network: Some(convert::network(&state, network)) })
}

/// Handles `Control/RemoveNetwork`.
pub async fn remove(
    context: &Context,
    caller: &Caller,
    request: &v1::RemoveNetworkRequest,
) -> Result<v1::RemoveNetworkResponse, ApiError> {
    let state = context.store.state();
    let Network { id, spec, .. } = find::network(&state, &request.network)?;
    let id = *id;
    let command =
        if spec.is_ingress() { Command::RemoveIngress { id } } else { Command::RemoveNetwork { id } };
    let mut changes = context.store.changes();
    let has_containers = || context.store.state().containers_on_network(&id).next().is_some();
    let until_left = async { while has_containers() && changes.changed().await.is_ok() {} };
    // The refusal names those that stay.
    let _ = tokio::time::timeout(LEAVE_TIMEOUT, until_left).await;
    context.store.propose_as(caller, command).await?;
    Ok(v1::RemoveNetworkResponse {})
}

/// Whether a network has, of each key that is asked for, one of the values.
fn matches(state: &State, network: &Network, filters: &[v1::Filter]) -> bool {
    let is = |filter: &v1::Filter| match (filter.key.as_str(), filter.value.as_str()) {
        ("name", value) => network.spec.name.contains(value),
        ("id", value) => network.id.as_str().starts_with(value),
        ("driver", value) => value == "overlay",
        ("scope", value) => matches!(value, "swarm" | "cluster"),
        ("type", value) => value == if network.spec.is_ingress() { "builtin" } else { "custom" },
        ("dangling", value) => {
            let used = state.services_on_network(&network.id).next().is_some();
            used != matches!(value, "true" | "1")
        }
        ("label", value) => match value.split_once('=') {
            Some((key, value)) => network.spec.labels.get(key).is_some_and(|has| has == value),
            None => network.spec.labels.contains_key(value),
        },
        _ => false,
    };
    filters.iter().all(|filter| filters.iter().any(|other| other.key == filter.key && is(other)))
}
