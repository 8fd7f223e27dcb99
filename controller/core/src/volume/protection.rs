//! Which data has backups, what is in the trash, and what restored controllers have yet to learn or bring back.

pub mod checks;
pub(crate) mod future;
pub(crate) mod health;
pub(crate) mod kept;
pub mod places;
pub mod repositories;
mod set_aside;

use std::collections::BTreeSet;
use std::sync::Arc;

use container_spec::mount::cluster::Backup;

use super::cluster::owner;
use crate::object::protection::DiskVolume;
use crate::object::volume::Volume;
use crate::object::{File, Node, STACK_LABEL, StackState};
use crate::recovery::update_recovery;
pub use crate::recovery::{awaited, is_learning, is_recovering};
use crate::spec::FileKind;
use crate::state::State;
use crate::volume;

/// Whether tasks would miss their images. After a failure those that can start do.
pub(crate) fn awaits_images(state: &State) -> bool {
    state
        .protection
        .recovery
        .as_ref()
        .is_some_and(|recovery| !recovery.images.is_empty() && recovery.error.is_empty())
}

/// Whether a recovery, or the replacement of its host, has yet to bring a volume back.
#[must_use]
pub fn awaits_restore(state: &State, name: &str) -> bool {
    state.protection.replacements.volumes.contains_key(name)
        || state.protection.recovery.as_ref().is_some_and(|recovery| recovery.volumes.contains_key(name))
}

/// A volume's own policy, or else the cluster's.
#[must_use]
pub fn backup_of<'a>(state: &'a State, volume: &'a Volume) -> Option<&'a Backup> {
    if let Some(own) = &volume.options.backup {
        return Some(own);
    }

    let policy = state.protection.policy.as_ref()?;
    if volume.ownership.opts_out || !volume.is_on_own_disk() || is_of_preview(state, volume) {
        return None;
    }
    Some(&policy.backup)
}

/// Whether a volume is deleted with a preview. One that was renamed, or has passed to another stack, is not.
pub(crate) fn is_of_preview(state: &State, volume: &Volume) -> bool {
    let prefixes = volume.name.match_indices('_').map(|(end, _)| &volume.name[..end]);
    prefixes.filter(|stack| state.preview(stack).is_some()).any(|stack| belongs_to(state, volume, stack))
}

fn belongs_to(state: &State, volume: &Volume, stack: &str) -> bool {
    match owner::stack_of(volume) {
        "" => state.location(stack, &volume.name).is_some(),
        owner => owner == stack,
    }
}

/// The secret of a backup, and its version: the one that its stack was last given, unless it was updated by hand since.
#[must_use]
pub fn secret<'a>(state: &'a State, name: &str) -> Option<(&'a Arc<File>, u64)> {
    let file = state.file_by_name(FileKind::Secret, name).or(state.protection.secrets.get(name))?;
    let deployed = || {
        let stack = state.stack(file.labels.get(STACK_LABEL)?)?;
        let last = stack.revisions.last().filter(|last| last.started_at >= file.updated_at)?;
        let revision = if last.state == StackState::Deploying { last } else { stack.current()? };
        revision.content.files.iter().find(|has| has.file == file.id).map(|has| has.version)
    };
    Some((file, deployed().unwrap_or(file.newest())))
}

/// The volumes that a stack mounts or has left behind, except another stack's.
pub fn of_stack<'a>(state: &'a State, stack: &'a str) -> impl Iterator<Item = &'a Arc<Volume>> {
    state.volumes().filter(move |volume| belongs_to(state, volume, stack))
}

/// The titles of the volumes and written paths of stacks that have no backups, and have not opted out.
#[must_use]
pub fn unprotected(state: &State, stack: Option<&str>) -> BTreeSet<String> {
    let is_unprotected = |record: &&Arc<crate::DataLocation>| match state
        .volume(&record.name)
        .filter(|volume| volume.is_meant_by(record))
    {
        Some(volume) => {
            backup_of(state, volume).is_none()
                && !volume.ownership.opts_out
                && !volume::users::of_record(state, record).is_empty()
        }
        None => {
            let mut sources = state
                .services_of_stack(&record.stack)
                .flat_map(|service| volume::group::all_sources(&service.spec));
            !record.is_new && sources.any(|source| source.name == record.name && source.mount.writes_data())
        }
    };
    let records = state.locations().filter(|record| stack.is_none_or(|stack| record.stack == stack));
    records
        .filter(|record| state.preview(&record.stack).is_none())
        .filter(is_unprotected)
        .map(|record| record.title())
        .collect()
}

/// What no backup of the cluster has either: the nodes' own volumes of other services, paths of nodes that services only read,
/// and images that were put on nodes by hand.
#[must_use]
pub fn beyond_stacks(state: &State) -> BTreeSet<String> {
    let mut titles = BTreeSet::new();
    for service in state.services() {
        let spec = &service.spec;
        if service.template.digest.is_none() && crate::spec::registry(&spec.container.image) == "localhost" {
            titles.insert(format!("image {}", spec.container.image));
        }

        let read =
            volume::group::all_sources(spec).filter(|source| source.pins() && !source.can_be_claimed());
        titles.extend(read.map(|source| format!("path {} (read by service {})", source.name, spec.name)));

        if state.stack_of(&spec.container).is_none() || spec.mode.is_global() {
            let written =
                volume::group::all_sources(spec).filter(|source| source.pins() && source.mount.writes_data());
            let own = written.filter(|source| {
                state.cluster_volume(&source.name).is_none_or(|known| backup_of(state, known).is_none())
            });
            titles.extend(own.map(|source| {
                format!("{} of service {}", crate::object::location::title(&source.name), spec.name)
            }));
        }
    }
    titles
}

/// What the trash has of a name, each with its node and key.
pub fn in_trash<'a>(
    state: &'a State,
    name: &'a str,
) -> impl Iterator<Item = (&'a Node, &'a str, &'a DiskVolume)> {
    let nodes = state.protection.trash.iter().filter_map(|(id, trash)| Some((state.node(id)?, trash)));
    let all = nodes.flat_map(|(node, trash)| {
        trash.entries.iter().map(move |(key, entry)| (node.as_ref(), key.as_str(), entry))
    });
    all.filter(move |(.., entry)| entry.name == name)
}

/// A volume has its data again, or was given up.
pub(crate) fn needs_no_restore(state: &mut State, name: &str) {
    update_recovery(state, |recovery| drop(recovery.volumes.remove(name)));
    if state.protection.replacements.volumes.contains_key(name) {
        state.protection_mut().replacements.volumes.remove(name);
    }
}

/// A volume outlives its stack, and so does the secret that opens its backups.
pub(crate) fn keep_secret(state: &mut State, removed: Arc<File>) {
    if removed.kind != FileKind::Secret || !state.records_disks() {
        return;
    }
    let mut secrets = state.protection.secrets.clone();
    secrets.insert(removed.name.clone(), removed);
    secrets.retain(|name, _| {
        let of_removed = state.protection.removed.values().map(|volume| &volume.options);
        let options = state.volumes().map(|volume| &volume.options).chain(of_removed);
        options.flat_map(|options| &options.backup).any(|backup| backup.secret == *name)
            || places::need_secret(state, name)
    });
    state.protection_mut().secrets = secrets;
}
