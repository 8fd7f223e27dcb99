//! Chooses the node of a one-off command: the one that has its origin's data, and no other.

use std::collections::BTreeMap;
use std::sync::Arc;

use container_spec::mount::{Kind, Mount, Storage};

use crate::ids::NodeId;
use crate::object::{DataLocation, Node, Service, StackState};
use crate::placement::{PlacementError, unavailability};
use crate::spec::{Constraint, ContainerSpec};
use crate::state::State;
use crate::volume;

/// Where a one-off command runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// `None`: the scheduler chooses.
    pub node: Option<NodeId>,
    /// The slot of the origin whose volumes it mounts.
    pub slot: u32,
}

/// The first slot of `origin` that has data on a node that the constraints of `overrides` allow.
///
/// # Errors
/// Why the command cannot run with the origin's data now, and what to do about it.
pub fn place(state: &State, origin: &Service, overrides: &ContainerSpec) -> Result<Place, PlacementError> {
    let name = &origin.spec.name;
    if let Some(stack) = state.stack_of(&origin.spec.container)
        && stack.revisions.last().is_some_and(|last| last.state == StackState::Removing)
    {
        return Err(format!("service {name} is being removed with its stack {}", stack.name).into());
    }
    let requested: Vec<Constraint> = overrides.constraints().collect();
    let is_requested = |node: &Node| requested.iter().all(|constraint| constraint.allows(node));
    let last_nodes = last_nodes(state, origin);
    let mut located = data_nodes(state, origin, &last_nodes);
    if located.is_empty() {
        return without_known_data(state, origin, &last_nodes, &is_requested).map_err(Into::into);
    }
    if origin.spec.mode.is_global() {
        // Each node has its own data, and none is the first.
        located.sort_by_key(|(_, id)| !state.node(id).is_some_and(|node| node.takes_tasks()));
    }
    let is_allowed = |id: &NodeId| state.node(id).map_or(requested.is_empty(), |node| is_requested(node));
    let Some(&(slot, id)) = located.iter().find(|(_, id)| is_allowed(id)) else {
        let other = state.node(&located[0].1).map_or("that was removed", |node| &node.name);
        return Err(
            format!("service {name} has no data on the requested node; it has some on node {other}").into()
        );
    };
    let reason = match state.node(&id).map(|node| (node, unavailability(node))) {
        Some((_, None)) => return Ok(Place { node: Some(id), slot }),
        Some((node, Some(reason))) => {
            format!("its data is on node {}, which {}", node.name, reason.summary())
        }
        None => "its data was on a node that was removed".to_owned(),
    };
    let reason =
        sole_volume(state, origin, slot).map_or(reason, |volume| volume::whereabouts(state, &volume));
    Err(format!("cannot run a command of service {name}: {reason}").into())
}

/// The names of the anonymous volumes that the slot's tasks mount. Those that only earlier revisions had are left out,
/// if a task of the current one tells.
#[must_use]
pub fn slot_volumes(state: &State, origin: &Service, slot: u32) -> Vec<String> {
    let tasks = state.tasks_in_slot(&origin.id, slot);
    let current = tasks.filter(|task| task.spec_version == origin.spec_version && task.was_prepared());
    let newest = current.filter(|task| !task.slot_volumes.is_empty()).max_by_key(|task| task.made_in);
    let recorded = volume::pinning(state, origin, &origin.template, slot);
    let recorded = recorded.iter().filter(|volume| volume.slot.is_some()).map(|volume| volume.name.clone());
    newest.map_or_else(|| recorded.collect(), |task| task.slot_volumes.clone())
}

/// The node on which each slot runs or ran last.
fn last_nodes(state: &State, origin: &Service) -> BTreeMap<u32, NodeId> {
    let mut tasks: Vec<_> = state.tasks_of_service(&origin.id).filter(|task| task.was_prepared()).collect();
    tasks.sort_by_key(|task| task.made_in);
    let mut nodes: BTreeMap<_, _> = tasks.iter().filter_map(|task| Some((task.slot, task.node?))).collect();
    // Unlike tasks, these records survive scaling to zero.
    let recorded = state.slot_nodes.range((origin.id, 0)..=(origin.id, u32::MAX));
    nodes.extend(recorded.map(|((_, slot), node)| (*slot, *node)));
    nodes
}

/// The slots whose data is known to be on one node, in order.
fn data_nodes(state: &State, origin: &Service, last_nodes: &BTreeMap<u32, NodeId>) -> Vec<(u32, NodeId)> {
    let node_of = |slot: u32| match sole_volume(state, origin, slot) {
        Some(volume) => volume.nodes.keys().next().copied(),
        None => last_nodes.get(&slot).copied().filter(|_| has_local_data(origin)),
    };
    let slots = std::iter::once(1).chain(last_nodes.keys().copied().filter(|slot| *slot > 1));
    slots.filter_map(|slot| Some((slot, node_of(slot)?))).collect()
}

/// A volume of the slot that only one node has.
fn sole_volume(state: &State, origin: &Service, slot: u32) -> Option<Arc<DataLocation>> {
    volume::pinning(state, origin, &origin.template, slot).into_iter().find(|volume| volume.nodes.len() == 1)
}

fn has_local_data(origin: &Service) -> bool {
    let is_data = |mount: &&Mount| mount.kind == Kind::Volume || !mount.read_only;
    let mut mounts = origin.spec.options.mounts.iter().filter(is_data);
    mounts.any(|mount| mount.storage() == Storage::Local && !mount.source.is_empty())
}

fn without_known_data(
    state: &State,
    origin: &Service,
    last_nodes: &BTreeMap<u32, NodeId>,
    is_requested: &dyn Fn(&Node) -> bool,
) -> Result<Place, String> {
    let container = &origin.spec.container;
    let matches =
        |node: &&Arc<Node>| is_requested(node) && container.constraints().all(|rule| rule.allows(node));
    let matching: Vec<_> = state.nodes().filter(matches).collect();
    if matching.is_empty() {
        return Err(format!(
            "no node matches the request and the constraints of service {}",
            origin.spec.name
        ));
    }
    // The scheduler records where a stack's new volumes are. Nothing tells other services to follow.
    let is_tracked = state.stack_of(container).is_some() && !origin.spec.mode.is_global();
    // A node that is down cannot be asked whether it has a volume from before the stack.
    let can_be_surveyed = is_tracked && matching.iter().all(|node| node.is_ready());
    if has_local_data(origin) && !can_be_surveyed {
        let [node] = matching.as_slice() else {
            return Err(format!(
                "service {} has not run yet, so it is not known which node has its data; name one with --node",
                origin.spec.name
            ));
        };
        let slot = if origin.spec.mode.is_global() { node.number.into() } else { 1 };
        return Ok(Place { node: Some(node.id), slot });
    }
    // An image without a digest may exist only on the nodes that have run it.
    let is_local_image = origin.template.digest.is_none() && !container.image.contains('@');
    let has_run = |node: &Node| is_local_image && last_nodes.values().any(|id| *id == node.id);
    let node = matching.iter().find(|node| unavailability(node).is_none() && has_run(node));
    Ok(Place { node: node.map(|node| node.id), slot: 1 })
}
