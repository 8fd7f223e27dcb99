//! Which nodes keep the copies of a group: those on which its tasks could run. A copy is dropped only when enough others are
//! complete.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use container_spec::mount::cluster::NO_ROOM;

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

/// Whether a node has failed to make its first copy, because its disk is too full.
fn lacks_room(volume: &Volume, node: &NodeId) -> bool {
    let Some(copy) = volume.copies.get(node) else { return false };
    copy.is_wanted && copy.snapshot.is_empty() && copy.error.starts_with(NO_ROOM)
}

fn names_removed_node(state: &State, volume: &Volume) -> bool {
    volume.copies.keys().any(|node| state.node(node).is_none())
}

pub(super) fn plan(
    state: &State,
    groups: &Groups<'_>,
    now: Timestamp,
    changes: &mut Vec<VolumeChange>,
    outcome: &mut Outcome,
) {
    let mut copies_per_node: BTreeMap<NodeId, usize> = BTreeMap::new();
    for node in state.cluster_volumes().flat_map(|volume| wanted(volume)) {
        *copies_per_node.entry(node).or_default() += 1;
    }

    for group in groups.iter() {
        let volumes: Vec<&Volume> =
            group.names.iter().filter_map(|name| state.cluster_volume(name)).map(Arc::as_ref).collect();
        let copied: Vec<&Volume> =
            volumes.iter().copied().filter(|volume| volume.options.copies > 0).collect();
        let candidates = candidates(state, group, &copied, &copies_per_node, now, outcome);

        for volume in volumes {
            // Nothing is dropped or added while the copies may be all that is left.
            if volume.is_new() || super::failover::is_lost(state, volume) {
                continue;
            }

            let nodes = choose_nodes(volume, &candidates, |node| state.node(node).is_some());
            let mut copied_together = Vec::new();
            if volume.options.copies > 0 {
                copied_together.extend(copied.iter().map(|member| member.name.clone()));
            }

            let is_unchanged = copied_together == volume.group && wanted(volume).eq(nodes.iter().copied());
            if is_unchanged && !names_removed_node(state, volume) {
                continue;
            }
            for node in &nodes {
                *copies_per_node.entry(*node).or_default() += 1;
            }
            changes.push(VolumeChange::PlaceCopies {
                name: volume.name.clone(),
                group: copied_together,
                nodes,
            });
        }
    }

    // The record of a removed volume does not wait for a node that was removed too.
    for removed in state.removed_volumes().filter(|volume| names_removed_node(state, volume)) {
        let name = removed.name.clone();
        changes.push(VolumeChange::PlaceCopies { name, group: Vec::new(), nodes: Vec::new() });
    }
}

/// How many of these volumes are to have a copy on a node.
fn count_on(volumes: &[&Volume], node: &NodeId) -> usize {
    volumes.iter().filter(|volume| volume.copies.get(node).is_some_and(|copy| copy.is_wanted)).count()
}

/// The nodes that may keep copies of a group, the best first.
fn candidates(
    state: &State,
    group: &Group<'_>,
    copied: &[&Volume],
    copies_per_node: &BTreeMap<NodeId, usize>,
    now: Timestamp,
    outcome: &mut Outcome,
) -> Vec<NodeId> {
    if copied.is_empty() {
        return Vec::new();
    }

    let mut nodes = Vec::new();
    for node in state.nodes().filter(|node| node.id != group.node) {
        let has_copies = count_on(copied, &node.id) > 0;
        let is_available = if has_copies { keeps_its_copies(node, now, outcome) } else { node.takes_tasks() };
        if is_available && group.refusal(state, node, false).is_none() {
            nodes.push(node.id);
        }
    }

    nodes.sort_by_cached_key(|node| {
        let own = count_on(copied, node);
        let complete = copied.iter().filter(|volume| is_complete(volume, node)).count();
        let of_others = if own > 0 { 0 } else { copies_per_node.get(node).copied().unwrap_or_default() };
        let is_full = copied.iter().any(|volume| lacks_room(volume, node));
        (is_full, Reverse(own), Reverse(complete), of_others)
    });
    nodes
}

/// Whether a node that has copies is still a good place for them.
fn keeps_its_copies(node: &Node, now: Timestamp, outcome: &mut Outcome) -> bool {
    if !node.is_ready() {
        let replace_at = node.status_since.plus(REPLACE_AFTER);
        if replace_at <= now {
            return false;
        }
        outcome.look_again(replace_at);
    }
    node.availability != Availability::Drain
}

/// All nodes that are to have a copy of one volume, sorted by ID. A complete copy on a node that is no candidate any more
/// stays until its replacement is complete.
fn choose_nodes(volume: &Volume, candidates: &[NodeId], exists: impl Fn(&NodeId) -> bool) -> Vec<NodeId> {
    let count = usize::from(volume.options.copies);
    let mut nodes: Vec<NodeId> = candidates.iter().take(count).copied().collect();
    let mut missing = count - nodes.iter().filter(|node| is_complete(volume, node)).count();

    // A full node keeps trying until another one has succeeded. Otherwise two full nodes would take turns for ever.
    if missing > 0 {
        nodes.extend(candidates.iter().skip(count).filter(|node| lacks_room(volume, node)));
    }

    for node in wanted(volume) {
        if missing > 0 && is_complete(volume, &node) && exists(&node) && !nodes.contains(&node) {
            nodes.push(node);
            missing -= 1;
        }
    }

    nodes.sort_unstable();
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Ids;
    use crate::object::volume::VolumeCopy;

    fn copy(snapshot: &str) -> VolumeCopy {
        VolumeCopy { is_wanted: true, snapshot: snapshot.to_owned(), ..VolumeCopy::default() }
    }

    #[test]
    fn a_complete_copy_is_dropped_only_when_its_replacement_is_complete() {
        let mut ids = Ids::new(1);
        let [old, new] = [ids.node(), ids.node()];
        let mut volume = Volume::default();
        volume.options.copies = 1;
        volume.copies = [(old, copy("1")), (new, copy(""))].into();

        let chosen = choose_nodes(&volume, &[new], |_| true);
        assert!(chosen.contains(&old) && chosen.contains(&new));
        assert_eq!(choose_nodes(&volume, &[], |_| true), [old]);

        volume.copies.insert(new, copy("2"));
        assert_eq!(choose_nodes(&volume, &[new], |_| true), [new]);
    }

    #[test]
    fn a_full_node_is_given_up_only_when_another_has_the_copy() {
        let mut ids = Ids::new(1);
        let [full, other] = [ids.node(), ids.node()];
        let refused = VolumeCopy { error: format!("{NO_ROOM}: it needs 364 MiB"), ..copy("") };
        let mut volume = Volume::default();
        volume.options.copies = 1;
        volume.copies = [(full, refused.clone())].into();
        assert_eq!(choose_nodes(&volume, &[other, full], |_| true).len(), 2);

        volume.copies.insert(other, refused);
        for candidates in [[other, full], [full, other]] {
            assert_eq!(choose_nodes(&volume, &candidates, |_| true).len(), 2);
        }

        volume.copies.insert(other, copy("1"));
        assert_eq!(choose_nodes(&volume, &[other, full], |_| true), [other]);
    }

    #[test]
    fn a_copy_on_a_removed_node_stands_in_for_nothing() {
        let mut volume = Volume::default();
        volume.options.copies = 1;
        volume.copies = [(Ids::new(1).node(), copy("1"))].into();

        assert_eq!(choose_nodes(&volume, &[], |_| false), []);
    }
}
