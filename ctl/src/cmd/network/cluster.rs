//! Networks of the host and of the cluster side by side: each is asked for its own, and what both know is one.

use proto::v1::networks_client::NetworksClient;
use proto::v1::{Filter, GetNetworkRequest, ListNetworksRequest, Network};
use tonic::Code;

use crate::client::{self, Control};
use crate::context::Config;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// The networks of the host that is meant.
pub(super) async fn host(global: &Global) -> Result<NetworksClient, CommandError> {
    crate::cmd::host(global).await.map(NetworksClient::new)
}

/// The cluster of the context; `None` where there is none, or one agent is meant by its socket.
pub(super) async fn cluster(global: &Global) -> Result<Option<Control>, CommandError> {
    if global.agent_socket.is_some() {
        return Ok(None);
    }
    let config = Config::known()?;
    match config.select(global.context.as_deref()) {
        Ok(context) => client::control_if_any(context, false).await,
        Err(_) if global.context.is_none() => Ok(None),
        Err(error) => Err(error),
    }
}

/// All networks that fit, by name. One side alone may fail to answer.
pub(crate) async fn list(global: &Global, filters: Vec<Filter>) -> Result<Vec<Network>, CommandError> {
    let request = ListNetworksRequest { filters };
    let (own, shared) = tokio::join!(of_host(global, request.clone()), of_cluster(global, request));
    let mut networks = match (own, shared) {
        (Ok(own), Ok(shared)) => merged(own, shared),
        (Err(error), Ok(shared)) if is_absent(&error) && !shared.is_empty() => shared,
        (Ok(own), Err(error)) if is_absent(&error) => {
            output::note(&format!("showing only this host's networks: {error}"));
            own
        }
        (Err(error), _) | (_, Err(error)) => return Err(error),
    };
    networks.sort_by(|one, other| name(one).cmp(name(other)));
    Ok(networks)
}

/// The cluster's networks that fit, by name.
pub(super) async fn list_overlays(
    global: &Global,
    filters: Vec<Filter>,
) -> Result<Vec<Network>, CommandError> {
    crate::cmd::check_no_node(global)?;
    let mut control = crate::cmd::control(global).await?;
    let mut networks = control.list_networks(ListNetworksRequest { filters }).await?.into_inner().networks;
    networks.sort_by(|one, other| name(one).cmp(name(other)));
    Ok(networks)
}

async fn of_host(global: &Global, request: ListNetworksRequest) -> Result<Vec<Network>, CommandError> {
    Ok(host(global).await?.list_networks(request).await?.into_inner().networks)
}

async fn of_cluster(global: &Global, request: ListNetworksRequest) -> Result<Vec<Network>, CommandError> {
    match cluster(global).await? {
        Some(mut control) => Ok(control.list_networks(request).await?.into_inner().networks),
        None => Ok(Vec::new()),
    }
}

/// Nobody is there who could answer.
fn is_absent(error: &CommandError) -> bool {
    matches!(error.kind, Kind::Unavailable | Kind::Environment)
}

fn name(network: &Network) -> &str {
    network.spec.as_ref().map(|spec| spec.name.as_str()).unwrap_or_default()
}

/// The cluster knows the services on its networks, the host its containers.
fn merged(mut own: Vec<Network>, shared: Vec<Network>) -> Vec<Network> {
    for network in shared {
        match own.iter_mut().find(|known| known.id == network.id) {
            Some(known) => {
                let endpoints = std::mem::take(&mut known.endpoints);
                let interface = std::mem::take(&mut known.interface);
                *known = Network { endpoints, interface, ..network };
            }
            None => own.push(network),
        }
    }
    own
}

/// One network by name or id: the host's own, else the cluster's.
pub(super) async fn get(global: &Global, network: &str) -> Result<Network, CommandError> {
    let request = GetNetworkRequest { network: network.to_owned() };
    let own = match host(global).await {
        Ok(mut host) => host.get_network(request.clone()).await.map_err(CommandError::from),
        Err(error) => Err(error),
    };
    let own = own.map(|answer| answer.into_inner().network.unwrap_or_default());
    match &own {
        Ok(found) if !found.cluster => return own,
        Err(error) if error.kind != Kind::NotFound && !is_absent(error) => return own,
        _ => {}
    }
    let Some(mut control) = cluster(global).await? else { return own };
    match control.get_network(request).await {
        Ok(answer) => {
            let shared = answer.into_inner().network.into_iter().collect();
            let both = merged(own.into_iter().collect(), shared);
            both.into_iter().next().ok_or_else(|| CommandError::internal("the cluster's answer is empty"))
        }
        Err(status) if status.code() == Code::NotFound => own,
        Err(status) => Err(status.into()),
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::{Endpoint, NetworkSpec};

    use super::*;

    #[test]
    fn what_both_know_is_one_network() {
        let network = |id: &str, name: &str| Network {
            id: id.to_owned(),
            spec: Some(NetworkSpec { name: name.to_owned(), ..NetworkSpec::default() }),
            ..Network::default()
        };
        let own = Network { endpoints: vec![Endpoint::default()], ..network("2", "app") };
        let shared = Network { services: vec!["web".to_owned()], cluster: true, ..network("2", "app") };
        let all = merged(vec![network("1", "bridge"), own], vec![shared, network("3", "ingress")]);
        assert_eq!(all.iter().map(name).collect::<Vec<_>>(), ["bridge", "app", "ingress"]);
        assert_eq!((all[1].endpoints.len(), all[1].services.len(), all[1].cluster), (1, 1, true));
    }
}
