//! The cluster's Swarm settings, and the roles of its nodes. A promoted node's agent runs a controller; the two lose their
//! places together.

use super::{cluster, controller};
use crate::{
    event::Event,
    ids::NodeId,
    object::{Controller, Node, SwarmChange, SwarmNetworks},
    refusal::Refusal,
    spec::{SpecError, Subnet},
    state::State,
    time::Timestamp,
};

const MAX_TASK_HISTORY: u32 = 1000;
const MAX_SPEC_BYTES: usize = 64 << 10;
const MAX_POOLS: usize = 64;
/// The smallest subnet with room for a gateway, a service and a few tasks.
const MAX_SUBNET_SIZE: u32 = 29;

fn invalid(field: &str, rule: String) -> Refusal {
    Refusal::Invalid(SpecError { field: field.to_owned(), rule })
}

pub(crate) fn update(state: &mut State, change: &SwarmChange, at: Timestamp) -> Result<Vec<Event>, Refusal> {
    let have = state.cluster().map_or(0, |cluster| cluster.swarm.version);
    if have != change.version {
        return Err(Refusal::Stale { object: "the swarm".to_owned(), have, read: change.version });
    }
    change.lost_after_seconds.map(cluster::check_lost_after).transpose()?;
    change.absence_hours.map(cluster::check_absence).transpose()?;
    if change.task_history.is_some_and(|count| !(1..=MAX_TASK_HISTORY).contains(&count)) {
        return Err(invalid("task_history", format!("must be 1 to {MAX_TASK_HISTORY}")));
    }
    if change.docker_spec.as_ref().is_some_and(|spec| spec.len() > MAX_SPEC_BYTES) {
        return Err(invalid("docker_spec", format!("must be at most {MAX_SPEC_BYTES} bytes")));
    }
    if let Some(networks) = &change.networks {
        if have > 0 {
            return Err(invalid("networks", "can be set only when the cluster is created".to_owned()));
        }
        check_networks(networks)?;
    }
    let change = change.clone();
    cluster::change(state, |cluster| {
        cluster.lost_after_seconds = change.lost_after_seconds.unwrap_or(cluster.lost_after_seconds);
        cluster.absence_hours = change.absence_hours.unwrap_or(cluster.absence_hours);
        let before = std::mem::take(&mut cluster.swarm);
        cluster.swarm = crate::object::Swarm {
            version: have + 1,
            updated_at: Some(at),
            task_history: change.task_history.or(before.task_history),
            docker_spec: change.docker_spec.unwrap_or(before.docker_spec),
            networks: change.networks.unwrap_or(before.networks),
            worker_token: change.worker_token.or(before.worker_token),
            manager_token: change.manager_token.or(before.manager_token),
        };
    })
}

fn check_networks(networks: &SwarmNetworks) -> Result<(), Refusal> {
    let SwarmNetworks { address_pools, subnet_size, data_port } = networks;
    if address_pools.len() > MAX_POOLS || address_pools.iter().any(|pool| !pool.base().is_ipv4()) {
        return Err(invalid("address_pools", format!("must be at most {MAX_POOLS} IPv4 ranges")));
    }
    let shortest = address_pools.iter().map(Subnet::prefix).max().map_or(8, u32::from);
    if *subnet_size != 0 && !(shortest..=MAX_SUBNET_SIZE).contains(subnet_size) {
        let rule = format!("must be {shortest} to {MAX_SUBNET_SIZE}, not {subnet_size}");
        return Err(invalid("subnet_size", rule));
    }
    if *data_port != 0 && !(1024..=49151).contains(data_port) {
        return Err(invalid("data_port", format!("must be 1024 to 49151, not {data_port}")));
    }
    Ok(())
}

fn find(state: &State, id: NodeId) -> Result<Node, Refusal> {
    let found = state.node(&id).map(|node| Node::clone(node));
    found.ok_or_else(|| Refusal::NotFound { object: format!("node {id}") })
}

pub(crate) fn promote(state: &mut State, id: NodeId, running: Option<u64>) -> Result<Vec<Event>, Refusal> {
    let node = find(state, id)?;
    let running = running.map(|number| controller::find(state, number)).transpose()?;
    state.begin();
    state.put_node(Node { promoted: true, ..node });
    match running {
        Some(running) => controller::put(state, Controller { node: Some(id), ..running }),
        None => state.controllers_changed(),
    }
    Ok(vec![Event::NodeUpdated(id)])
}

pub(crate) fn demote(state: &mut State, id: NodeId) -> Result<Vec<Event>, Refusal> {
    let node = find(state, id)?;
    if let Some(number) = state.controller_run_by(&id).map(|controller| controller.number) {
        return controller::remove(state, number);
    }
    state.begin();
    Ok(vec![make_worker(state, node)])
}

pub(super) fn make_worker(state: &mut State, node: Node) -> Event {
    let id = node.id;
    state.put_node(Node { promoted: false, controller_token: None, ..node });
    state.controllers_changed();
    Event::NodeUpdated(id)
}

pub(crate) fn create_controller_token(
    state: &mut State,
    id: NodeId,
    hash: &str,
) -> Result<Vec<Event>, Refusal> {
    let node = find(state, id)?;
    if !node.promoted {
        return Err(Refusal::NotFound { object: format!("manager {}", node.name) });
    }
    state.begin();
    state.put_node(Node { controller_token: Some(hash.to_owned()), ..node });
    Ok(vec![Event::TokenCreated])
}
