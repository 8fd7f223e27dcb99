//! Plain containers on networks of the cluster: their nodes ask for addresses and give them back.

use core::net::IpAddr;
use std::sync::Arc;

use crate::{
    event::Event,
    ids::{NetworkId, NodeId, TaskId},
    object::{AttachedContainer, NetworkAddress},
    refusal::Refusal,
    state::State,
};

pub(crate) fn attach(
    state: &mut State,
    id: TaskId,
    node: NodeId,
    container: &str,
    network: NetworkId,
    names: &[String],
    addresses: &[IpAddr],
) -> Result<Vec<Event>, Refusal> {
    let container = container.to_owned();
    let names = names.to_vec();
    let mut wanted = AttachedContainer { id, node, container, network, names, addresses: Vec::new() };
    if state.node(&wanted.node).is_none() {
        return Err(Refusal::NotAdmitted { node: wanted.node });
    }
    let Some(network) = state.network(&wanted.network).cloned() else {
        return Err(Refusal::NotFound { object: format!("network {}", wanted.network) });
    };
    let name = network.spec.name.clone();
    if !network.spec.attachable {
        return Err(Refusal::NotAttachable { network: name });
    }
    let known = |known: &&Arc<AttachedContainer>| {
        known.container == wanted.container && known.network == wanted.network
    };
    if let Some(known) = state.containers_on_node(&wanted.node).find(known) {
        return Ok(vec![Event::ContainerAttached(known.id)]);
    }
    if state.containers.contains_key(&wanted.id) || state.task(&wanted.id).is_some() {
        return Err(Refusal::Exists { object: format!("container {}", wanted.id) });
    }
    if let Some(address) = addresses.iter().find(|address| !state.is_free(&network, **address)) {
        return Err(Refusal::AddressTaken { address: *address, network: name });
    }
    let Some(mut taken) = state.take_addresses(&[wanted.network]) else {
        return Err(Refusal::NetworkFull { network: name });
    };
    for address in addresses {
        let family = |held: &&mut NetworkAddress| held.address.is_ipv4() == address.is_ipv4();
        if let Some(held) = taken.iter_mut().find(family) {
            held.address = *address;
        }
    }
    wanted.addresses = taken;
    state.begin();
    state.put_container(wanted);
    Ok(vec![Event::ContainerAttached(id)])
}

pub(crate) fn detach(state: &mut State, node: &NodeId, containers: &[String], others: bool) -> Vec<Event> {
    let all = state.containers_on_node(node);
    let leaving: Vec<TaskId> =
        all.filter(|known| containers.contains(&known.container) != others).map(|known| known.id).collect();
    if !leaving.is_empty() {
        state.begin();
    }
    leaving.iter().for_each(|id| state.remove_container(id));
    leaving.into_iter().map(Event::ContainerDetached).collect()
}
