//! What the cluster knows of hosts that are silent or were given up, and what a new host inherits from them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use container_spec::task::SSH_LABEL;

use super::{awaited, update_recovery};
use crate::ids::NodeId;
use crate::object::protection::DiskVolume;
use crate::object::recovery::FormerNode;
use crate::object::{Cluster, Node};
use crate::state::State;
use crate::time::Timestamp;

/// The command that replaces the host of a node. It names the host by which the node was added, or else its address.
#[must_use]
pub fn replace_command(node: &Node) -> String {
    let address = &node.description.data_address;
    let host = match node.labels.get(SSH_LABEL) {
        Some(destination) if is_one_word(destination) => destination.clone(),
        _ if is_one_word(address) && !address.contains(':') => format!("root@{address}"),
        _ => "HOST".to_owned(),
    };
    format!("ctl node add --replace {} {host}", node.name)
}

/// The command that ends the old cluster on a host. It names that host, since on a new manager it would erase the new cluster.
pub(crate) fn leave_command(address: &str) -> String {
    format!("ssh root@{} ctl cluster leave --force", host_of(address))
}

/// The host of `host:port`, as one word of a command.
pub(crate) fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _port)| host).trim_matches(['[', ']']);
    if is_one_word(host) { host } else { "HOST" }
}

fn is_one_word(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "@.:/_-".contains(c))
}

/// The nodes that have not answered restored controllers, and have volumes.
pub fn awaited_with_data(state: &State) -> impl Iterator<Item = &Arc<Node>> {
    awaited(state).filter(|node| state.volumes().any(|volume| volume.node() == Some(node.id)))
}

/// Whether the host that replaces the node of this name is to be a manager.
#[must_use]
pub fn was_manager(state: &State, name: &str) -> bool {
    let until_recovery =
        |id: &NodeId| state.protection.recovery.as_ref().is_some_and(|it| it.former_managers.contains(id));
    let current = state.node_by_name(name).is_some_and(|node| node.promoted || until_recovery(&node.id));
    current
        || last_former(state, name)
            .is_some_and(|former| former.was_manager && state.node_by_name(name).is_none())
}

pub(crate) fn last_former<'a>(state: &'a State, name: &str) -> Option<&'a FormerNode> {
    let all = state.protection.replacements.nodes.values();
    all.filter(|former| former.name == name).max_by_key(|former| former.at)
}

/// Whether a node was given up or is expected, so that it becomes a node again when it calls.
#[must_use]
pub fn is_former(state: &State, id: &NodeId) -> bool {
    state.protection.replacements.nodes.contains_key(id)
}

/// Whether a node was removed before the recovery had heard from it.
#[must_use]
pub fn was_removed_unheard(state: &State, id: &NodeId) -> bool {
    super::full(state).is_some_and(|full| full.removed_nodes.contains_key(id))
}

/// The nodes that the cluster went on without, for as long as their hosts could return. A rehearsal has none, because its
/// old nodes belong to the real cluster.
#[must_use]
pub fn that_may_return(state: &State, now: Timestamp) -> Vec<(&NodeId, &FormerNode)> {
    if super::is_rehearsal(state) {
        return Vec::new();
    }

    let absence = state.cluster().map(Cluster::absence).unwrap_or_default();
    let removed = super::full(state).into_iter().flat_map(|full| &full.removed_nodes);
    let all = state.protection.replacements.nodes.iter().chain(removed);
    all.filter(|(_, former)| !former.address.is_empty() && now.since(former.at) <= absence).collect()
}

/// Whether a node that the State does not know has joined after the backup. Nodes that were removed before it cannot have
/// got a certificate since.
#[must_use]
pub fn joined_after_backup(state: &State, id: &NodeId, certified_at: Timestamp) -> bool {
    let Some(full) = super::full(state) else { return false };
    // Certificates have whole seconds. The first node of the recovery may get its own in the second in which that began.
    let [since, until] =
        [full.options.backup_at, full.began_at].map(|time| time.minus(Duration::from_secs(1)));

    state.node(id).is_none()
        && !is_former(state, id)
        && !full.known_nodes.contains(id)
        && (since..until).contains(&certified_at)
}

/// Whether a disk has the data that a volume went on without.
pub(crate) fn went_on_without(state: &State, disk: &DiskVolume) -> bool {
    state.protection.replacements.refills.get(&disk.name).is_some_and(|refill| refill.volume_id == disk.id)
}

/// Whether data that a new node brings was created or restored between the backup and this recovery. No host that left the
/// real cluster is likely to have such, but every host of an earlier attempt has. IDs and the epochs of restores are times.
pub(crate) fn is_of_abandoned_recovery(state: &State, disk: &DiskVolume) -> bool {
    let made_at = Timestamp(disk.id.max(disk.epoch));
    super::full(state).is_some_and(|full| (full.options.backup_at..full.began_at).contains(&made_at))
}

/// Whether restored controllers have not heard from a node.
#[must_use]
pub fn is_awaited(state: &State, id: &NodeId) -> bool {
    state.protection.recovery.as_ref().is_some_and(|recovery| recovery.awaited.contains(id))
}

/// The labels of the node that a new host of this name replaces.
pub(crate) fn take_labels(state: &mut State, name: &str) -> BTreeMap<String, String> {
    let mut labels = None;
    update_recovery(state, |recovery| labels = recovery.former_nodes.remove(name));
    if let Some(labels) = labels {
        return labels;
    }

    // That label says how to log in to the old host.
    let mut labels = last_former(state, name).map(|former| former.labels.clone()).unwrap_or_default();
    labels.remove(SSH_LABEL);
    labels
}
