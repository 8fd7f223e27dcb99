//! Which nodes keep the copies of a group: those on which its tasks could run. A copy is dropped only when enough others are
//! complete.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::group::{Group, Groups};
use crate::command::VolumeChange;
use crate::command::plan::Outcome;
use crate::ids::NodeId;
use crate::object::volume::Volume;
use crate::object::{Availability, Node};
use crate::state::State;
use crate::time::Timestamp;

/// A copy on a node that is down for longer is made again elsewhere.
const REPLACE_AFTER: Duration = Duration::from_secs(600);

fn wanted(volume: &Volume) -> impl Iterator<Item = NodeId> {
    volume.copies.iter().filter(|(_, copy)| copy.is_wanted).map(|(node, _)| *node)
}

fn is_complete(volume: &Volume, node: &NodeId) -> bool {
    volume.copies.get(node).is_some_and(|copy| !copy.snapshot.is_empty())
}

pub(super) fn plan(
    state: &State,
    groups: &Groups<'_>,
    now: Timestamp,
    changes: &mut Vec<VolumeChange>,
    outcome: &mut Outcome,
) {
    let mut load: BTreeMap<NodeId, usize> = BTreeMap::new();
    for node in state.cluster_volumes().flat_map(|volume| wanted(volume)) {
        *load.entry(node).or_default() += 1;
    }
    let has_removed_node = |volume: &Volume| volume.copies.keys().any(|node| state.node(node).is_none());
    for group in groups.iter() {
        let volumes: Vec<&Volume> =
            group.names.iter().filter_map(|name| state.cluster_volume(name)).map(Arc::as_ref).collect();
        let copied: Vec<&Volume> =
            volumes.iter().copied().filter(|volume| volume.options.copies > 0).collect();
        let order = order(state, group, &copied, &load, now, outcome);
        // Nothing is dropped or added while the copies may be all that is left.
        for volume in
            volumes.into_iter().filter(|volume| !volume.is_new() && !super::failover::is_lost(state, volume))
        {
            let nodes = nodes_of(state, volume, &order);
            let members = copied.iter().filter(|_| volume.options.copies > 0);
            let names: Vec<String> = members.map(|member| member.name.clone()).collect();
            if names != volume.group || !wanted(volume).eq(nodes.iter().copied()) || has_removed_node(volume)
            {
                nodes.iter().for_each(|node| *load.entry(*node).or_default() += 1);
                changes.push(VolumeChange::PlaceCopies { name: volume.name.clone(), group: names, nodes });
            }
        }
    }
    for removed in state.removed_volumes().filter(|volume| has_removed_node(volume)) {
        changes.push(VolumeChange::PlaceCopies {
            name: removed.name.clone(),
            group: Vec::new(),
            nodes: Vec::new(),
        });
    }
}

/// The nodes that may keep copies of a group, the best first.
fn order(
    state: &State,
    group: &Group<'_>,
    copied: &[&Volume],
    load: &BTreeMap<NodeId, usize>,
    now: Timestamp,
    outcome: &mut Outcome,
) -> Vec<NodeId> {
    if copied.is_empty() {
        return Vec::new();
    }
    let has =
        |node: &NodeId| copied.iter().filter(|volume| wanted(volume).any(|known| known == *node)).count();
    let mut suits = |node: &Node| {
        if has(&node.id) == 0 {
            return node.takes_tasks() && group.refusal(state, node, false).is_none();
        }
        let replace_at = node.status_since.plus(REPLACE_AFTER);
        if !node.is_ready() && replace_at > now {
            outcome.look_again(replace_at);
        }
        let is_there = node.is_ready() || replace_at > now;
        is_there && node.availability != Availability::Drain && group.refusal(state, node, false).is_none()
    };
    let mut nodes: Vec<NodeId> =
        state.nodes().filter(|node| node.id != group.node && suits(node)).map(|node| node.id).collect();
    nodes.sort_by_cached_key(|node| {
        let complete = copied.iter().filter(|volume| is_complete(volume, node)).count();
        let others = if has(node) > 0 { 0 } else { load.get(node).copied().unwrap_or_default() };
        (Reverse(has(node)), Reverse(complete), others)
    });
    nodes
}

/// All nodes that are to have a copy of one volume, by ID.
fn nodes_of(state: &State, volume: &Volume, order: &[NodeId]) -> Vec<NodeId> {
    let count = usize::from(volume.options.copies);
    let mut nodes: Vec<NodeId> = order.iter().take(count).copied().collect();
    let missing = count - nodes.iter().filter(|node| is_complete(volume, node)).count();
    let is_stand_in =
        |node: &NodeId| is_complete(volume, node) && state.node(node).is_some() && !nodes.contains(node);
    let stand_ins: Vec<NodeId> = wanted(volume).filter(is_stand_in).take(missing).collect();
    nodes.extend(stand_ins);
    nodes.sort_unstable();
    nodes
}
