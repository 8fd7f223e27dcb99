//! The cluster's side of `/networks`: overlay networks are created, removed and described by the controllers.

use std::time::Duration;

use agent_engine::network::propagation::{PROPAGATION_TIMEOUT, wait_until};
use agent_engine::network::spec::{AddressPool, Driver, NetworkInfo, NetworkSpec};
use agent_engine::{Engine, PruneFilter};
use proto::v1;
use tokio::time::{Instant, sleep};

use super::object::sorted;
use crate::cluster::{Cluster, call};
use crate::error::ApiError;

/// The option that makes a network with another name than `ingress` the ingress network.
pub(crate) const INGRESS_OPTION: &str = "roadstead.ingress";
/// How long a removal waits for the tasks of removed services to stop.
const TASK_STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// Whether it is the cluster's default network.
pub(crate) fn is_ingress(spec: &NetworkSpec) -> bool {
    spec.driver == Driver::Overlay && (spec.name == "ingress" || spec.options.contains_key(INGRESS_OPTION))
}

/// All networks of the cluster; `None` when it cannot be asked, and this host's copies have to do.
pub(crate) async fn all(cluster: &Cluster) -> Option<Vec<NetworkInfo>> {
    Some(cluster.best_effort(cluster.networks()).await.ok()?.iter().map(info).collect())
}

/// A network of the cluster, by name, id or id prefix.
pub(crate) async fn one(cluster: &Cluster, name: &str) -> Option<NetworkInfo> {
    let request = v1::GetNetworkRequest { network: name.to_owned() };
    let found = cluster.best_effort(async { call!(cluster, control.get_network(request)) }).await;
    found.ok()?.network.as_ref().map(info)
}

/// A cluster network in the engine's type.
pub(super) fn info(network: &v1::Network) -> NetworkInfo {
    let spec = network.spec.clone().unwrap_or_default();
    let pool = |pool: &v1::AddressPool| {
        let reserved = pool.reserved.iter().filter_map(|(name, ip)| Some((name.clone(), ip.parse().ok()?)));
        Some(AddressPool {
            subnet: pool.subnet.parse().ok()?,
            gateway: pool.gateway.parse().ok(),
            range: pool.range.parse().ok(),
            reserved: reserved.collect(),
        })
    };
    let spec = NetworkSpec {
        driver: Driver::Overlay,
        no_ipv4: spec.no_ipv4,
        ipv6: spec.ipv6,
        pools: spec.pools.iter().filter_map(pool).collect(),
        internal: spec.internal,
        attachable: spec.attachable,
        labels: sorted(&spec.labels),
        options: sorted(&spec.options),
        name: spec.name,
    };
    // The engine takes a network without a time for a built-in one.
    let created_at_ms = if is_ingress(&spec) { 0 } else { network.created_at_ms };
    NetworkInfo { id: network.id.clone(), spec, created_at_ms, endpoints: Vec::new(), interface: None }
}

/// Creates an overlay network and answers its id.
pub(crate) async fn create(
    cluster: &Cluster,
    engine: &Engine,
    spec: NetworkSpec,
) -> Result<String, ApiError> {
    let pool = |pool: &AddressPool| v1::AddressPool {
        subnet: pool.subnet.to_string(),
        gateway: pool.gateway.map(|address| address.to_string()).unwrap_or_default(),
        range: pool.range.map(|range| range.to_string()).unwrap_or_default(),
        reserved: pool.reserved.iter().map(|(name, address)| (name.clone(), address.to_string())).collect(),
    };
    let spec = Some(v1::NetworkSpec {
        name: spec.name,
        driver: "overlay".to_owned(),
        pools: spec.pools.iter().map(pool).collect(),
        no_ipv4: spec.no_ipv4,
        ipv6: spec.ipv6,
        internal: spec.internal,
        attachable: spec.attachable,
        labels: spec.labels.into_iter().collect(),
        options: spec.options.into_iter().collect(),
    });
    let made = call!(cluster, control.create_network(v1::CreateNetworkRequest { spec }))?;
    let id = made.network.unwrap_or_default().id;
    // The client's next request, such as `docker network inspect`, must find it on this host.
    wait_until(|| engine.network(&id).is_ok()).await;
    Ok(id)
}

/// Removes an overlay network. `docker stack rm` does so right after removing the services, so this waits for their
/// tasks.
pub(crate) async fn remove(cluster: &Cluster, engine: &Engine, id: &str) -> Result<(), ApiError> {
    let deadline = Instant::now() + TASK_STOP_TIMEOUT;
    let is_leaving = |task: &v1::Task| {
        task.desired_state() == v1::TaskState::Remove
            && task.addresses.iter().any(|held| held.network_id == id)
    };
    while Instant::now() < deadline
        && cluster.tasks(v1::ListTasksRequest::default()).await?.iter().any(is_leaving)
    {
        sleep(Duration::from_millis(250)).await;
    }
    let request = v1::RemoveNetworkRequest { network: id.to_owned() };
    match call!(cluster, control.remove_network(request.clone())) {
        // Nodes give back the addresses of removed containers a second later.
        Err(ApiError::Cluster(status)) if status.code() == tonic::Code::FailedPrecondition => {
            sleep(PROPAGATION_TIMEOUT).await;
            call!(cluster, control.remove_network(request))?
        }
        outcome => outcome?,
    };
    wait_until(|| engine.network(id).is_err()).await;
    Ok(())
}

/// Removes the overlay networks that nothing uses, and answers their names. A node that may not do so removes none.
pub(crate) async fn prune(cluster: &Cluster, filter: &PruneFilter) -> Vec<String> {
    let mut removed = Vec::new();
    for network in all(cluster).await.unwrap_or_default() {
        let request = v1::RemoveNetworkRequest { network: network.id };
        if !is_ingress(&network.spec)
            && filter.admits(&network.spec.labels, network.created_at_ms)
            && call!(cluster, control.remove_network(request)).is_ok()
        {
            removed.push(network.spec.name);
        }
    }
    removed
}
