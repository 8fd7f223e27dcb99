//! Gives a volume its record and its ID.

use super::{node_name, refuse, update};
use crate::ids::NodeId;
use crate::object::Volume;
use crate::object::volume::{Pending, Scope, VolumeCopy};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster;

const MAX_VOLUMES: usize = 10_000;

/// Makes a name refer to a volume on `node` in the whole cluster: to a new one, or to the one that a stack has there.
pub(super) fn create(
    state: &mut State,
    name: &str,
    node: NodeId,
    pending: &Pending,
    at: Timestamp,
) -> Result<(), Refusal> {
    if state.cluster_volume(name).is_some() {
        return Err(Refusal::Exists { object: format!("volume {name}") });
    }
    if state.volumes.size() >= MAX_VOLUMES && state.cluster_volumes().count() >= MAX_VOLUMES {
        return refuse(format!("the cluster has {MAX_VOLUMES} volumes, the maximum; remove some"));
    }
    if let Some(obstacle) = cluster::name_obstacle(state, name, &node) {
        return refuse(obstacle);
    }

    if let Some(existing) = state.volume(name) {
        if existing.node() != Some(node) || matches!(pending, Pending::Create(_)) {
            return refuse(format!("node {} has a volume {name}", existing.node_name));
        }
        return update(state, name, |volume| {
            volume.scope = Scope::Cluster;
            volume.revision.current += 1;
        });
    }

    let mut volume = with_new_id(state, name, node, Some(pending.clone()), at)?;
    if matches!(pending, Pending::Create(Some(_))) {
        // The volume counts as restored, which spares the backups that it was filled from.
        volume.trash_before_epoch = 1;
    }
    state.put_volume(volume);
    Ok(())
}

/// Gives an ID to the volume that a stack's first task has created on `node`.
pub(super) fn identify(state: &mut State, name: &str, node: NodeId, at: Timestamp) -> Result<(), Refusal> {
    let is_located =
        state.locations().any(|location| location.name == name && location.nodes.keys().eq([&node]));
    if !is_located || state.volume(name).is_some() {
        return refuse(format!("volume {name} has an ID already, or was removed"));
    }

    let mut volume = with_new_id(state, name, node, Some(Pending::Adopt), at)?;
    volume.scope = Scope::Node;
    state.put_volume(volume);
    Ok(())
}

/// A record with an ID that no volume has had. The caller puts it into the State.
pub(super) fn with_new_id(
    state: &mut State,
    name: &str,
    node: NodeId,
    pending: Option<Pending>,
    at: Timestamp,
) -> Result<Volume, Refusal> {
    let earlier = state.volumes.get(name).cloned().unwrap_or_default();

    let mut id = at.0.max(earlier.id + 1);
    if state.records_disks() {
        id = id.max(state.protection.last_volume_id + 1);
        state.protection_mut().last_volume_id = id;
    }
    let mut volume = Volume::new(name, id, node, node_name(state, &node)?, pending);

    // Other nodes may still have data of an earlier volume of that name.
    for other in earlier.copies.keys().filter(|other| **other != node) {
        volume.copies.insert(*other, VolumeCopy::default());
    }
    Ok(volume)
}
