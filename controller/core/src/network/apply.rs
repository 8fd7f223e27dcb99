//! Networks: created and removed by people. A new ingress network takes in everything that is there already.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::event::Event;
use crate::ids::NetworkId;
use crate::object::{Network, Node, Service};
use crate::refusal::Refusal;
use crate::spec::network::INGRESS;
use crate::spec::{EndpointMode, NetworkSpec, ServiceSpec, SpecError};
use crate::state::{EVERYWHERE, State};
use crate::time::Timestamp;

pub(crate) fn create(
    state: &mut State,
    id: NetworkId,
    spec: &NetworkSpec,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    spec.validate().map_err(Refusal::Invalid)?;
    if state.network(&id).is_some() || state.network_by_name(&spec.name).is_some() {
        return Err(Refusal::Exists { object: format!("network {}", spec.name) });
    }
    if spec.is_ingress() && state.index.ingress().is_some() {
        return Err(Refusal::Exists { object: "an ingress network".to_owned() });
    }
    for range in spec.pools.iter().map(|pool| pool.subnet) {
        if let Some((taken, network)) = state.range_conflict(&range) {
            return Err(Refusal::RangeTaken { range, taken, network: network.spec.name.clone() });
        }
    }
    state.begin();
    let next = spec.pools.iter().map(|pool| pool.members().0).collect();
    state.put_network(Network { id, spec: Arc::new(spec.clone()), next, created_at: at });
    if spec.is_ingress() {
        take_in(state);
    }
    Ok(vec![Event::NetworkCreated(id)])
}

/// Puts nodes and services on the network that comes first. Tasks that run stay as they are: their containers were
/// made without it.
fn take_in(state: &mut State) {
    let nodes: Vec<Arc<Node>> = state.nodes().cloned().collect();
    for node in nodes {
        let node = connect_node(state, Node::clone(&node));
        state.put_node(node);
    }
    let services: Vec<Arc<Service>> = state.services().cloned().collect();
    for service in services {
        let mut service = Service::clone(&service);
        // One without an address is found by those of its tasks.
        let _ = address(state, &mut service);
        state.put_service(service);
    }
}

/// Gives a node its number and its address. A cluster that has no room for it takes it without: nothing of another
/// node can reach its containers then.
pub(crate) fn connect_node(state: &mut State, mut node: Node) -> Node {
    let ingress = state.index.ingress();
    if ingress.is_none() && !lacks_ingress(state) {
        return node;
    }
    let taken: BTreeSet<u16> = state.nodes().map(|node| node.number).collect();
    let own = Some(node.number).filter(|number| *number != 0);
    let free = own.or_else(|| (1..=u16::MAX).find(|number| !taken.contains(number)));
    if let Some((number, addresses)) =
        free.and_then(|number| Some((number, state.take_addresses(ingress.as_slice())?)))
    {
        node.number = number;
        node.addresses = addresses;
    }
    node
}

/// Whether the ingress network was removed, and has no successor yet.
fn lacks_ingress(state: &State) -> bool {
    state.index.ingress().is_none() && state.cluster().is_some_and(|cluster| cluster.ingress_removed)
}

pub(crate) fn remove(state: &mut State, id: NetworkId) -> Result<Vec<Event>, Refusal> {
    if state.index.ingress() == Some(id) {
        return Err(Refusal::AlwaysThere { object: format!("network {INGRESS}") });
    }
    remove_unused(state, id)
}

/// Nodes lose their addresses on it, and keep their numbers.
pub(crate) fn remove_ingress(state: &mut State, id: NetworkId) -> Result<Vec<Event>, Refusal> {
    if state.index.ingress() != Some(id) {
        return Err(Refusal::NotFound { object: format!("ingress network {id}") });
    }
    let events = remove_unused(state, id)?;
    let nodes: Vec<Arc<Node>> = state.nodes().cloned().collect();
    for node in nodes {
        state.put_node(Node { addresses: Vec::new(), ..Node::clone(&node) });
    }
    if let Some(cluster) = &mut state.cluster {
        Arc::make_mut(cluster).ingress_removed = true;
    }
    Ok(events)
}

fn remove_unused(state: &mut State, id: NetworkId) -> Result<Vec<Event>, Refusal> {
    let Some(network) = state.network(&id) else {
        return Err(Refusal::NotFound { object: format!("network {id}") });
    };
    let object = format!("network {}", network.spec.name);
    let services = state.services_on_network(&id).map(|service| format!("service {}", service.spec.name));
    let mut by: BTreeSet<String> = services.collect();
    let stopping = state.tasks_on_network(&id).filter(|task| state.service(&task.service).is_none());
    by.extend(stopping.map(|task| format!("tasks of {}, which are stopping", task.spec.service_name)));
    by.extend(state.containers_on_network(&id).map(|container| {
        let node = state.node(&container.node).map_or("", |node| &node.name);
        let name = container.names.first().unwrap_or(&container.container);
        format!("container {name} of node {node}")
    }));
    if !by.is_empty() {
        return Err(Refusal::InUse { object, by: by.into_iter().collect() });
    }
    state.begin();
    state.remove_network(&id);
    Ok(vec![Event::NetworkRemoved(id)])
}

/// The networks that a service asks for: put into its specification by their names, and returned as its tasks get
/// them; none for `ingress` alone.
pub(crate) fn resolve(state: &State, spec: &mut ServiceSpec) -> Result<Vec<NetworkId>, Refusal> {
    let mut networks: Vec<&Network> = Vec::new();
    for (index, wanted) in spec.networks.iter_mut().enumerate() {
        let by_id = || wanted.network.parse().ok().and_then(|id| state.network(&id));
        let Some(network) = state.network_by_name(&wanted.network).or_else(by_id) else {
            return Err(Refusal::NotFound { object: format!("network {}", wanted.network) });
        };
        if networks.iter().any(|known| known.id == network.id) {
            let rule = format!("{} is named twice", network.spec.name);
            return Err(Refusal::Invalid(SpecError { field: format!("networks[{index}]"), rule }));
        }
        wanted.network.clone_from(&network.spec.name);
        networks.push(network);
    }
    // The first one is where ports lead to and where the way out is.
    networks.sort_by_key(|network| (!network.spec.carries_mesh(), network.spec.internal));
    let ingress = state.network_by_name(INGRESS);
    let mesh = spec.ports.iter().find(|port| port.is_mesh());
    let route = spec.route_to_tasks().map(container_spec::route::Route::address);
    let entrance = mesh.map(ToString::to_string).or(route);
    if let Some(entrance) = &entrance
        && lacks_ingress(state)
        && networks.first().is_none_or(|first| !first.spec.carries_mesh())
    {
        let rule = format!(
            "cannot publish {entrance}: the ingress network was removed; create an overlay network named {INGRESS}"
        );
        return Err(Refusal::Invalid(SpecError { field: "networks".into(), rule }));
    }
    if let (Some(entrance), Some(first)) = (entrance, networks.first())
        && !first.spec.carries_mesh()
    {
        if first.spec.internal {
            return Err(Refusal::Invalid(unreachable(&entrance)));
        }
        networks.splice(0..0, ingress.map(AsRef::as_ref));
    }
    let networks: Vec<NetworkId> = networks.iter().map(|network| network.id).collect();
    let only_ingress = ingress.is_some_and(|ingress| networks == [ingress.id]);
    Ok(if only_ingress { Vec::new() } else { networks })
}

fn unreachable(entrance: &str) -> SpecError {
    let rule = format!(
        "cannot publish {entrance}: all networks of the service are internal; add one that is not, such as {INGRESS}"
    );
    SpecError { field: "networks".into(), rule }
}

/// Gives a service an address of its own on each network that a task of it may be on, and takes back the others.
pub(crate) fn address(state: &mut State, service: &mut Service) -> Result<(), Refusal> {
    let mut wanted = state.index.places(service);
    wanted.remove(&EVERYWHERE);
    if service.spec.endpoint_mode == EndpointMode::Dnsrr {
        wanted.clear();
    }
    service.addresses.retain(|held| wanted.contains(&held.network));
    for held in &service.addresses {
        wanted.remove(&held.network);
    }
    let missing: Vec<NetworkId> = wanted.into_iter().collect();
    let Some(addresses) = state.take_addresses_for(&service.spec.container, &missing) else {
        let full = missing.iter().find(|id| state.free_addresses(id, 1) == 0);
        let name = full.and_then(|id| state.network(id)).map(|network| network.spec.name.clone());
        return Err(Refusal::NetworkFull { network: name.unwrap_or_default() });
    };
    service.addresses.extend(addresses);
    for asked in &service.spec.networks {
        let Some(network) = state.network_by_name(&asked.network) else { continue };
        for fixed in asked.addresses.iter().filter(|fixed| state.is_free(network, **fixed)) {
            let own = service
                .addresses
                .iter_mut()
                .filter(|held| held.network == network.id && held.address.is_ipv4() == fixed.is_ipv4());
            own.for_each(|held| held.address = *fixed);
        }
    }
    Ok(())
}
