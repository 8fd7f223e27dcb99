//! Restores in place. The data is fetched beside the running volume, and one log entry then puts it in its place.

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_core::command::{Replacement, VolumeChange};
use controller_core::object::protection::DiskVolume;
use controller_core::{Command, Node, State};
use proto::v1;

use super::{node, refused};
use crate::Context;

/// The change that replaces a volume with data prepared on this node.
pub(crate) fn replacement(state: &State, node: &Node, name: &str, from: String) -> Replacement {
    let known = state.volume(name);
    let volume = DiskVolume {
        name: name.to_owned(),
        size: known.and_then(|known| known.options.size),
        ..DiskVolume::default()
    };
    let replaces = known.map_or(0, |known| known.epoch);

    #[expect(
        clippy::disallowed_methods,
        reason = "the requests Restore, ReplaceVolume and ConvertVolume, a rollback with data, and `controller restore`"
    )]
    let permit = data_gate::Permit::for_command(data_gate::Command::Replace);
    Replacement { node: node.id, from, volume, replaces, permitted: permit.into() }
}

/// Has a node fetch one backup or snapshot.
pub(crate) async fn stage(
    context: &Context,
    state: &State,
    node: &Node,
    origin: v1::VolumeOrigin,
) -> Result<Replacement, ApiError> {
    let planned = replacement(state, node, &origin.volume, String::new());
    let request = v1::StageVolumeRequest {
        secret: super::secret(&context.ca, state, &origin.secret).filter(|_| origin.is_backup),
        origin: Some(origin),
        ..v1::StageVolumeRequest::default()
    };
    stage_as(context, node, planned, request).await
}

/// Has a node fill the entry of its trash that `planned` is to take. The request gets its name and size from that.
pub(crate) async fn stage_as(
    context: &Context,
    node: &Node,
    planned: Replacement,
    mut request: v1::StageVolumeRequest,
) -> Result<Replacement, ApiError> {
    request.name.clone_from(&planned.volume.name);
    request.size_bytes = planned.volume.size.unwrap_or_default();

    let staged = node::client(context, node)?.stage_volume(request).await.map_err(|status| {
        refused(format!("volume {} on node {}: {}", planned.volume.name, node.name, status.message()))
    })?;
    Ok(Replacement { from: staged.into_inner().key, ..planned })
}

pub(crate) fn command(replacements: Vec<Replacement>) -> Command {
    Command::ChangeVolume { change: Box::new(VolumeChange::Replace(replacements)), at: clock() }
}
