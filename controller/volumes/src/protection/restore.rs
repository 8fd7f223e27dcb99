//! Restores in place. The data is fetched beside the running volume, and one log entry then puts it in its place.

use container_spec::mount::backup::check_repository;
use container_spec::mount::is_volume_name;
use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_core::command::{Replacement, VolumeChange};
use controller_core::object::protection::DiskVolume;
use controller_core::volume::protection;
use controller_core::{Command, Node, State};
use proto::v1;

use super::{choose, node, refused};
use crate::Context;

/// Adds where a volume's backups are, also if it was removed, unless the caller has said so.
pub(crate) fn complete(state: &State, origin: &mut v1::VolumeOrigin) -> Result<(), ApiError> {
    let name = &origin.volume;
    if !is_volume_name(name) {
        return Err(ApiError::not_found("volume", name));
    }
    if origin.repository.is_empty() {
        let known = state.volume(name).and_then(|volume| protection::backup_of(state, volume));
        let removed =
            state.protection().removed.get(name).and_then(|removed| removed.options.backup.as_ref());
        let backup = known.or(removed).or(state.protection().policy.as_ref().map(|policy| &policy.backup));
        let backup = backup.ok_or_else(|| match state.volume(name) {
            Some(_) => refused(format!("volume {name} has no backups that the cluster knows of; see --from")),
            None => ApiError::not_found("volume", name),
        })?;
        origin.repository = backup.repository(name);
        origin.secret.clone_from(&backup.secret);
    }
    check_repository(&origin.repository).map_err(refused)
}

/// All backups in the repository of an origin that is [`complete`].
pub(crate) async fn list(
    context: &Context,
    state: &State,
    node: &Node,
    origin: &v1::VolumeOrigin,
) -> Result<Vec<v1::Snapshot>, ApiError> {
    let repository = node::repository(context, state, origin.repository.clone(), &origin.secret);
    Ok(node::open(context, node, repository, false).await?.backups)
}

/// See [`choose::candidates`].
pub(crate) async fn candidates(
    context: &Context,
    state: &State,
    node: &Node,
    origin: &mut v1::VolumeOrigin,
    until_ms: u64,
) -> Result<Vec<v1::Snapshot>, ApiError> {
    if !origin.is_backup {
        return Ok(vec![v1::Snapshot { name: origin.snapshot.clone(), ..v1::Snapshot::default() }]);
    }
    complete(state, origin)?;
    let all = list(context, state, node, origin).await?;
    let volume = state.volume(&origin.volume).map(AsRef::as_ref);
    let is_own = |volume: &&_| {
        protection::backup_of(state, volume)
            .is_none_or(|own| own.repository(&origin.volume) == origin.repository)
    };
    let seen_from =
        if origin.repository.starts_with('/') { format!(" on node {}", node.name) } else { String::new() };
    let found = choose::candidates(all, volume.filter(is_own), &origin.snapshot, until_ms);
    found.map_err(|why| refused(format!("{}{seen_from} {why}", origin.repository)))
}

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
        reason = "the requests RestoreBackup and ReplaceVolume, and `controller restore`"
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
        name: origin.volume.clone(),
        size_bytes: planned.volume.size.unwrap_or_default(),
        secret: super::secret(&context.ca, state, &origin.secret).filter(|_| origin.is_backup),
        origin: Some(origin),
    };
    let staged = node::client(context, node)?.stage_volume(request).await.map_err(node::failed(node))?;
    Ok(Replacement { from: staged.into_inner().key, ..planned })
}

pub(crate) fn command(replacements: Vec<Replacement>) -> Command {
    Command::ChangeVolume { change: Box::new(VolumeChange::Replace(replacements)), at: clock() }
}
