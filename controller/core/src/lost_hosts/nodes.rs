//! Gives up the node of a lost host, and takes it back if it was not lost after all.

use std::sync::Arc;

use super::volumes;
use crate::event::Event;
use crate::generation::LATE_RETURNS;
use crate::ids::NodeId;
use crate::membership::{controller, node};
use crate::object::recovery::{FormerNode, Mode};
use crate::object::{Cluster, Node, Volume};
use crate::recovery::hosts::{is_awaited, last_former, was_manager};
use crate::recovery::{self, update_full, update_recovery};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster::is_gone;
use crate::volume::protection;

/// The nodes that were given up last are remembered.
const MAX_FORMER_NODES: usize = 5000;

/// Gives up the node of this name. It can be repeated, also after the node was removed.
pub(super) fn replace(state: &mut State, name: &str, at: Timestamp) -> Result<Vec<Event>, Refusal> {
    let mut events = Vec::new();
    if let Some(node) = state.node_by_name(name).cloned() {
        if node.is_ready() && !is_awaited(state, &node.id) {
            let reason =
                format!("node {name} is up; to move its work to another host, add that and drain this one");
            return Err(Refusal::Volume { reason });
        }
        events = give_up(state, &node, at)?;
    }

    let lost = lost_volumes(state, name);
    if events.is_empty() && lost.is_empty() && last_former(state, name).is_none() {
        return Err(Refusal::NotFound { object: format!("node {name:.64}") });
    }
    for volume in lost {
        volumes::await_host(state, &volume);
    }
    Ok(events)
}

fn lost_volumes(state: &State, node_name: &str) -> Vec<Arc<Volume>> {
    state
        .volumes()
        .filter(|volume| volume.node_name == node_name && is_gone(state, volume))
        .cloned()
        .collect()
}

fn describe(state: &State, node: &Node, at: Timestamp) -> FormerNode {
    FormerNode {
        name: node.name.clone(),
        labels: node.labels.clone(),
        address: node.description.address.clone(),
        was_manager: was_manager(state, &node.name),
        at,
    }
}

/// Removes a node for good. One that a recovery has not heard from is remembered, so that its host is noticed if it returns.
pub(crate) fn remove(
    state: &mut State,
    id: NodeId,
    force: bool,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let mut unheard = None;
    if is_awaited(state, &id) && state.records(LATE_RETURNS) {
        unheard = state.node(&id).map(|node| describe(state, node, at));
    }

    let events = node::remove(state, id, force)?;
    if let Some(former) = unheard {
        update_full(state, |full| {
            full.removed_nodes.insert(id, former);
        });
    }
    Ok(events)
}

/// Removes a node with its controller, and remembers it.
fn give_up(state: &mut State, node: &Node, at: Timestamp) -> Result<Vec<Event>, Refusal> {
    let former = describe(state, node, at);

    let mut events = Vec::new();
    if let Some(number) = state.controller_run_by(&node.id).map(|controller| controller.number) {
        events.extend(controller::remove(state, number)?);
    }
    events.extend(node::remove(state, node.id, true)?);

    update_recovery(state, |recovery| {
        recovery.awaited.remove(&node.id);
        recovery.former_managers.remove(&node.id);
    });
    remember(state, node.id, former);
    Ok(events)
}

/// A node is forgotten when its certificate could not be renewed any more.
fn remember(state: &mut State, id: NodeId, former: FormerNode) {
    let absence = state.cluster().map(Cluster::absence).unwrap_or_default();
    let nodes = &mut state.protection_mut().replacements.nodes;
    nodes.retain(|_, other| former.at.since(other.at) <= absence);
    nodes.insert(id, former);

    if nodes.len() > MAX_FORMER_NODES
        && let Some(oldest) = nodes.iter().min_by_key(|(_, former)| former.at).map(|(id, _)| *id)
    {
        nodes.remove(&oldest);
    }
}

/// Gives up all nodes that have not answered. Any node may restore their volumes.
pub(super) fn give_up_awaited(state: &mut State, at: Timestamp) -> Vec<Event> {
    let mut events = Vec::new();
    for node in protection::awaited(state).cloned().collect::<Vec<_>>() {
        // Only the node of the last controller is refused, and that one will answer.
        let Ok(removed) = give_up(state, &node, at) else { continue };
        events.extend(removed);

        for volume in lost_volumes(state, &node.name) {
            volumes::await_any_node(state, &volume);
        }
    }
    events
}

/// After `controller restore`, a host that joins under the name of a node that has not answered replaces that.
pub(crate) fn make_way(state: &mut State, name: &str, at: Timestamp) -> Vec<Event> {
    let takes_over = recovery::full(state).is_some_and(|full| {
        full.options.mode == Mode::NewHosts && !full.is_complete && !full.rivals.contains_key(name)
    });
    if !takes_over || !state.node_by_name(name).is_some_and(|node| is_awaited(state, &node.id)) {
        return Vec::new();
    }

    let mut next = state.clone();
    next.begin();
    let Ok(events) = replace(&mut next, name, at) else { return Vec::new() };

    // Scripts may have relied on the volumes going elsewhere if their tasks cannot run on this host.
    for volume in lost_volumes(&next, name) {
        volumes::await_any_node(&mut next, &volume);
    }
    *state = next;
    events
}

pub(super) fn expect(state: &mut State, id: NodeId, at: Timestamp) {
    if state.node(&id).is_some() || recovery::full(state).is_none_or(|full| full.known_nodes.contains(&id)) {
        return;
    }

    update_full(state, |full| {
        full.known_nodes.insert(id);
    });
    remember(state, id, FormerNode { at, ..FormerNode::default() });
}

/// The node keeps the volumes that have not been refilled yet, and sets its data of the others aside.
pub(super) fn readmit(
    state: &mut State,
    id: NodeId,
    wished: &str,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    if recovery::is_rehearsal(state) {
        return Err(Refusal::Volume {
            reason: "this cluster is a rehearsal, and takes no node of the real one".to_owned(),
        });
    }
    let Some(former) = state.protection_mut().replacements.nodes.remove(&id) else {
        return Err(Refusal::NotAdmitted { node: id });
    };

    let name = match former.name.as_str() {
        "" => node::unique_name(state, wished),
        name if state.node_by_name(name).is_some() => node::unique_name(state, &format!("{name}-old")),
        name => name.to_owned(),
    };
    node::add(state, id, &name, former.labels, false, at);
    update_recovery(state, |recovery| {
        recovery.awaited.insert(id);
    });

    let own: Vec<Arc<Volume>> = state.volumes().filter(|volume| volume.node() == Some(id)).cloned().collect();
    for known in own {
        protection::needs_no_restore(state, &known.name);
        let mut volume = Volume::clone(&known);
        volume.node_name.clone_from(&name);
        state.put_volume(volume);
    }
    Ok(vec![Event::NodeAdmitted { node: id, name }])
}
