//! Nodes: admitted by a token, described by their agents, steered and forgotten by people.

use std::collections::BTreeMap;

use crate::event::Event;
use crate::ids::{NodeId, TaskId};
use crate::network::apply;
use crate::object::{Availability, Node, NodeDescription, NodeStatus, Role};
use crate::recovery::hosts;
use crate::refusal::Refusal;
use crate::spec::check_labels;
use crate::state::State;
use crate::time::Timestamp;

/// The most bytes of a node's name; it is also a host name.
const MAX_NAME_LEN: usize = 63;

/// `make_way` may free the wished name, once the token is known to be good.
pub(crate) fn admit(
    state: &mut State,
    id: NodeId,
    wished: &str,
    token_hash: &str,
    at: Timestamp,
    make_way: fn(&mut State, &str, Timestamp) -> Vec<Event>,
) -> Result<Vec<Event>, Refusal> {
    let expiring = state.token(token_hash).filter(|token| token.expires > at && token.role == Role::Agent);
    let promoted = match expiring {
        Some(_) => false,
        None => state
            .cluster()
            .and_then(|cluster| cluster.swarm_token_promotes(token_hash))
            .ok_or(Refusal::TokenUnknown)?,
    };
    if state.node(&id).is_some() {
        return Err(Refusal::Exists { object: format!("node {id}") });
    }

    let mut events = make_way(state, &host_name(wished), at);
    let name = unique_name(state, wished);
    let labels = hosts::take_labels(state, &name);
    state.begin();
    add(state, id, &name, labels, promoted, at);

    events.push(Event::NodeAdmitted { node: id, name });
    Ok(events)
}

/// Adds a node that has not connected yet, within a write that has begun. The name is free.
pub(crate) fn add(
    state: &mut State,
    id: NodeId,
    name: &str,
    labels: BTreeMap<String, String>,
    promoted: bool,
    at: Timestamp,
) {
    let node = Node {
        id,
        version: 0,
        name: name.to_owned(),
        status: NodeStatus::Unknown,
        status_message: "has not connected yet".into(),
        status_since: at,
        down_since: None,
        is_in_outage: false,
        availability: Availability::default(),
        labels,
        description: NodeDescription::default(),
        joined_at: at,
        number: 0,
        addresses: Vec::new(),
        promoted,
        controller_token: None,
        is_manager: false,
    };
    let node = apply::connect_node(state, node);
    state.put_node(node);
}

/// `wished`, reduced to what a host name may hold.
fn host_name(wished: &str) -> String {
    let keep = |c: char| {
        if c.is_ascii_alphanumeric() || c == '-' || c == '.' { c.to_ascii_lowercase() } else { '-' }
    };
    let mut name: String = wished.chars().map(keep).take(MAX_NAME_LEN - 6).collect();
    if name.trim_matches(['-', '.']).is_empty() {
        name = "node".into();
    }
    name
}

/// The [`host_name`], with "-2", "-3" ... when it is taken.
pub(crate) fn unique_name(state: &State, wished: &str) -> String {
    let name = host_name(wished);
    let mut unique = name.clone();
    let mut number = 1_u64;
    while state.node_by_name(&unique).is_some() {
        number += 1;
        unique = format!("{name}-{number}");
    }
    unique
}

pub(crate) fn register(
    state: &mut State,
    id: NodeId,
    description: &NodeDescription,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let Some(node) = state.node(&id) else { return Err(Refusal::NotAdmitted { node: id }) };
    let mut node = Node::clone(node);
    if node.is_ready() && node.description == *description {
        return Ok(Vec::new());
    }
    state.begin();
    let mut events = vec![Event::NodeRegistered(id)];
    node.description = description.clone();
    if node.status == NodeStatus::Unknown {
        events.extend(succeed_former_self(state, &mut node));
    }
    if !node.is_ready() {
        events.push(set_status(state, node, NodeStatus::Ready, String::new(), at));
    } else {
        state.put_node(node);
    }
    Ok(events)
}

/// A host that has left and joins again gets the labels that it had, and its name unless it has asked for another.
fn succeed_former_self(state: &mut State, node: &mut Node) -> Option<Event> {
    let host = Some(&node.description.host_id).filter(|host| !host.is_empty())?;
    let mut former = Node::clone(state.nodes().find(|other| other.description.host_id == *host)?);
    node.labels = former.labels.clone().into_iter().chain(std::mem::take(&mut node.labels)).collect();
    if let Some(wished) = without_number(&node.name)
        && state.node_by_name(wished).is_some()
        && (former.name == wished || without_number(&former.name) == Some(wished))
    {
        let retired = unique_name(state, &format!("{}-old", former.name));
        node.name = std::mem::replace(&mut former.name, retired);
    }
    // Packets for it would reach the new node.
    former.description.data_address.clear();
    former.description.tunnel_key.clear();
    former.description.host_id.clear();
    let id = former.id;
    state.put_node(former);
    touch_services(state, &id);
    Some(Event::NodeUpdated(id))
}

/// A name without what [`unique_name`] may have added.
fn without_number(name: &str) -> Option<&str> {
    name.rsplit_once('-').filter(|(_, number)| number.parse::<u32>().is_ok()).map(|(wished, _)| wished)
}

pub(crate) fn update(
    state: &mut State,
    id: NodeId,
    availability: Option<Availability>,
    labels: &BTreeMap<String, Option<String>>,
) -> Result<Vec<Event>, Refusal> {
    let Some(known) = state.node(&id) else {
        return Err(Refusal::NotFound { object: format!("node {id}") });
    };
    let mut node = Node::clone(known);
    for (name, value) in labels {
        match value {
            Some(value) => node.labels.insert(name.clone(), value.clone()),
            None => node.labels.remove(name),
        };
    }
    check_labels("labels", node.labels.iter()).map_err(Refusal::Invalid)?;
    node.availability = availability.unwrap_or(node.availability);
    if node != **known {
        state.begin();
        state.put_node(node);
        touch_services(state, &id);
    }
    Ok(vec![Event::NodeUpdated(id)])
}

/// What was on the node goes with it, except the record that a job has completed there.
pub(crate) fn remove(state: &mut State, id: NodeId, force: bool) -> Result<Vec<Event>, Refusal> {
    let Some(node) = state.node(&id) else {
        return Err(Refusal::NotFound { object: format!("node {id}") });
    };
    if let Some(controller) = state.controller_run_by(&id) {
        let by = vec![format!("controller {}", controller.number)];
        return Err(Refusal::InUse { object: format!("node {}", node.name), by });
    }
    if node.is_ready() && !force {
        return Err(Refusal::NodeUp { name: node.name.clone() });
    }
    if !force && let Some(image) = crate::image::registry::copies::last_on(state, &id).pop_first() {
        return Err(Refusal::LastCopy { name: node.name.clone(), image });
    }
    state.begin();
    let mut tasks: Vec<TaskId> = Vec::new();
    for task in state.tasks_on_node(&id).cloned().collect::<Vec<_>>() {
        state.remove_task(&task.id);
        if state.proves_completion(&task) && state.records(crate::generation::LASTING_RECORDS) {
            state.put_task(crate::Task { node: None, ..crate::Task::clone(&task) });
        } else {
            tasks.push(task.id);
        }
    }

    let containers: Vec<TaskId> = state.containers_on_node(&id).map(|container| container.id).collect();
    containers.iter().for_each(|container| state.remove_container(container));
    state.remove_node(&id);
    let forgotten = tasks.into_iter().map(Event::TaskForgotten);
    Ok(forgotten.chain([Event::NodeRemoved(id)]).collect())
}

/// Marks everything that has to look at its tasks on a node again.
fn touch_services(state: &mut State, id: &NodeId) {
    let services: Vec<_> = state.tasks_on_node(id).map(|task| task.service).collect();
    for service in services {
        state.index.touch_service(service, state.version);
    }
}

/// Marks a ready node as down in an outage.
pub(crate) fn set_outage(state: &mut State, id: &NodeId, message: &str, at: Timestamp) -> Option<Event> {
    let node = Node { is_in_outage: true, ..Node::clone(state.node(id).filter(|node| node.is_ready())?) };
    Some(set_status(state, node, NodeStatus::Down, message.to_owned(), at))
}

/// Writes the node with its new status, and marks everything that has to look at its tasks again.
pub(crate) fn set_status(
    state: &mut State,
    mut node: Node,
    status: NodeStatus,
    message: String,
    at: Timestamp,
) -> Event {
    let id = node.id;
    node.down_since = (status != NodeStatus::Ready).then(|| node.lost_at().unwrap_or(at));
    node.status = status;
    node.status_message = message;
    node.status_since = at;
    node.is_in_outage &= status == NodeStatus::Down;
    state.put_node(node);
    touch_services(state, &id);
    Event::NodeChanged { node: id, status }
}
