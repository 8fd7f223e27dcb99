//! Gives a name to data that a node has: to undelete, import or rename a volume.

use container_spec::mount::is_volume_name;
use controller_api::error::ApiError;
use controller_api::find;
use controller_ca::node_client::Destination;
use controller_core::command::{Replacement, VolumeChange};
use controller_core::object::protection::DiskVolume;
use controller_core::volume::cluster::group::Groups;
use controller_core::volume::cluster::{self, remedy};
use controller_core::volume::protection;
use controller_core::{Node, Refusal, State};
use proto::v1;
use proto::v1::volumes_client::VolumesClient;

use super::check;
use crate::protection::{node, refused, restore};
use crate::{Context, inventory};

pub(super) async fn replace(
    context: &Context,
    request: v1::ReplaceVolumeRequest,
) -> Result<VolumeChange, ApiError> {
    let state = context.store.state();
    let name = request.name;
    if !is_volume_name(&name) {
        return Err(refused(format!(
            "{name:.200?} is not the name of a volume: 1 to 200 letters, digits, '_', '.' and '-'"
        )));
    }
    if !request.replace && state.volume(&name).is_some_and(|known| !cluster::is_gone(&state, known)) {
        return Err(Refusal::Exists { object: format!("volume {name}") }.into());
    }
    let node = find::node(&state, &request.node)?;
    check_node(&state, &name, node)?;
    let source = describe(context, node, &request.from).await?;
    // What had this name in the cluster gets it back, whatever a container has created on another node.
    if source.id == 0 || source.name != name {
        check_unclaimed(context, &state, &name).await?;
    }
    let mut volume = DiskVolume { name: name.clone(), ..source };
    if has_other_name(&state, volume.id, &name) {
        // Two volumes with one ID would take each other's backups for their own.
        volume.id = 0;
        volume.epoch = 0;
    }
    volume.size = volume.size.or(state.volume(&request.from).and_then(|source| source.options.size));
    Ok(VolumeChange::Replace(vec![Replacement {
        volume,
        ..restore::replacement(&state, node, &name, request.from)
    }]))
}

/// Whether the volume with this ID was renamed since an entry of the trash got this name from it.
fn has_other_name(state: &State, id: u64, name: &str) -> bool {
    if let Some(volume) = state.volumes().find(|volume| volume.id == id) {
        return volume.name != name;
    }
    state.protection().volume_backups.get(&id).is_some_and(|backups| backups.name != name)
}

/// Fails unless the tasks of a volume could run on data that this node has.
pub(crate) fn check_node(state: &State, name: &str, target: &Node) -> Result<(), ApiError> {
    node::check(target)?;
    if protection::is_learning(state) {
        return Err(still_learning());
    }
    if let Some(known) = state.volume(name) {
        if !known.is_on_own_disk() {
            return Err(refused(format!("the data of volume {name} is with its plugin or device")));
        }
        // An older agent would delete what is to go to the trash.
        let own_node = known.node();
        known
            .copies
            .keys()
            .chain(&own_node)
            .filter_map(|id| state.node(id))
            .filter(|node| node.is_ready())
            .try_for_each(|node| node::check(node))?;
    }
    match remedy::homes(state, &Groups::of(state), name).iter().any(|home| home.id == target.id) {
        true => Ok(()),
        false => Err(refused(format!(
            "the tasks of volume {name} cannot run on node {0}, for their constraints or their other data; see `ctl volume move --to {0}`",
            target.name
        ))),
    }
}

/// A name that the cluster does not know must not come to hide some node's own volume.
pub(crate) async fn check_unclaimed(context: &Context, state: &State, name: &str) -> Result<(), ApiError> {
    if state.volume(name).is_some() {
        return Ok(());
    }
    match check::nodes_with(context, state, name).await.first() {
        Some(node) => Err(refused(format!(
            "node {0} has a volume {name} of its own; rename it first, or: ctl volume adopt --node {0} {name}",
            node.name
        ))),
        None => Ok(()),
    }
}

/// An entry of a node's trash, or one of its volumes that nothing uses.
async fn describe(context: &Context, node: &Node, from: &str) -> Result<DiskVolume, ApiError> {
    let mut client = VolumesClient::new(context.nodes.channel(&Destination::of(node))?);
    let trash = client.list_trash(v1::ListTrashRequest {}).await.map_err(node::failed(node))?.into_inner();
    if let Some(entry) = trash.entries.into_iter().find(|entry| entry.key == from) {
        return entry
            .volume
            .and_then(inventory::disk_volume)
            .ok_or_else(|| ApiError::not_found("volume", from));
    }
    let found = client
        .get_volume(v1::GetVolumeRequest { name: from.to_owned() })
        .await
        .map_err(node::failed(node))?;
    let volume = found.into_inner().volume.unwrap_or_default();
    if !["local", "cluster"].contains(&volume.driver.as_str()) || volume.options.contains_key("device") {
        return Err(refused(format!("the data of volume {from} is with its plugin or device")));
    }
    // The containers of ended tasks stay for their logs, and never start again.
    let is_of_task = |container: &&String| {
        container.rsplit('.').next().is_some_and(|id| id.parse::<controller_core::TaskId>().is_ok())
    };
    let containers = volume.containers.iter().filter(|name| volume.id == 0 || !is_of_task(name));
    let by: Vec<String> = containers.map(|name| format!("container {name}")).collect();
    match by.is_empty() {
        true => Ok(DiskVolume::default()),
        false => Err(Refusal::InUse { object: format!("volume {from}"), by }.into()),
    }
}

pub(super) fn still_learning() -> ApiError {
    refused("the controllers were restored, and wait for all nodes to say what they have; see `ctl status`")
}
