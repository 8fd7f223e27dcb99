//! The mounts of a start check's preview: each volume is its own, and is restored from a backup or starts empty.

use std::sync::Arc;

use container_spec::mount::{Kind, Mount, Storage, VolumeOptions};
use container_spec::preview::PREVIEW_LABEL;
use container_spec::task::{PROJECT_PATH_LABEL, STACK_LABEL, TaskOptions};

use super::{Original, StackCopy};
use crate::object::{DataLocation, Volume};
use crate::preview::data::{Cloner, VolumeClone};
use crate::preview::isolation;
use crate::refusal::Refusal;
use crate::spec::ServiceSpec;
use crate::text::list;
use crate::volume::{self, protection};

/// The mounts for which an empty volume is no substitute. A path of the host is refused even if it is only read, since a
/// socket in it would lead to production.
pub(super) fn impossible(original: &Original<'_>, spec: &ServiceSpec) -> Vec<String> {
    let mut found = Vec::new();
    for mount in &spec.options.mounts {
        if mount.kind == Kind::Bind && !isolation::is_readable_system_path(&mount.source) {
            found.push(format!("the host's path {}", mount.source));
        }

        let is_elsewhere = mount.plugin().is_some() || mount.volume.options.contains_key("device");
        if mount.kind == Kind::Volume
            && is_elsewhere
            && !is_in_memory(mount)
            && backed_up(original, spec, mount).is_none()
        {
            found.push(format!("the share or device at {}", mount.target));
        }
    }
    found
}

/// Gives `own` its mounts, and adds the volumes to restore to `copy`. Returns the service's caveat.
pub(super) fn replace(
    original: &Original<'_>,
    copy: &mut StackCopy,
    spec: &ServiceSpec,
    own: &mut ServiceSpec,
) -> Result<String, Refusal> {
    let state = original.state;
    let mut without_backups = Vec::new();

    let mut options = TaskOptions::clone(&own.options);
    for (mount, theirs) in options.mounts.iter_mut().zip(&spec.options.mounts) {
        if mount.kind == Kind::Bind {
            mount.read_only = true;
        }
        if mount.kind != Kind::Volume {
            continue;
        }
        mount.volume = own_options(&copy.name, theirs);
        if mount.source.is_empty() {
            continue;
        }

        let name = volume_name(spec, theirs);
        mount.source = original.rename(&copy.name, &name);
        let is_project_folder =
            spec.container.files.iter().any(|it| it.is_archive && it.target == mount.target);
        if let Some(source) = backed_up(original, spec, theirs) {
            if !copy.volumes.iter().any(|known| known.volume.name == mount.source) {
                let volume = DataLocation { name: mount.source.clone(), ..source.location(&copy.name) };
                let labels = mount.volume.labels.clone();
                copy.volumes.push(VolumeClone { source: Arc::clone(source), volume, labels, backup: None });
            }
        } else if !(is_in_memory(theirs) || opts_out(original, &name) || is_project_folder && mount.read_only)
        {
            without_backups.push(name);
        }
    }
    own.options = options.into();

    let cloner = Cloner { state, stack: &copy.name, from: original.stack };
    for record in state.slot_locations(&spec.name, 1) {
        if volume::is_covered(state, record, &spec.options) {
            continue;
        }
        match cloner.of_anonymous(own, record)? {
            Some(clone) if protection::backup_of(state, &clone.source).is_some() => copy.volumes.push(clone),
            _ if opts_out(original, &record.name) => {}
            _ => without_backups.push(record.name.clone()),
        }
    }

    if without_backups.is_empty() {
        return Ok(String::new());
    }
    Ok(format!("on an empty volume: {} has no backups", list(without_backups.iter().map(String::as_str))))
}

/// The name that a mount means in the first slot.
fn volume_name(spec: &ServiceSpec, mount: &Mount) -> String {
    let mut sources = volume::sources(&spec.name, &spec.options, 1);
    let filled = sources.find(|source| source.mount.target == mount.target);
    filled.map_or_else(|| mount.source.clone(), |source| source.name)
}

/// The volume behind a mount, if it has backups.
fn backed_up<'a>(original: &Original<'a>, spec: &ServiceSpec, mount: &Mount) -> Option<&'a Arc<Volume>> {
    let state = original.state;
    if mount.volume.per_node || is_in_memory(mount) {
        return None;
    }

    let name = volume_name(spec, mount);
    let record = volume::locate(state, original.stack, &name)?;
    let known = state.volume(&name).filter(|known| known.is_meant_by(&record))?;
    protection::backup_of(state, known).map(|_| known)
}

/// With `x-backup: false`, the stack says that it starts without that data.
fn opts_out(original: &Original<'_>, name: &str) -> bool {
    original.state.volume(name).is_some_and(|volume| volume.ownership.opts_out)
}

fn is_in_memory(mount: &Mount) -> bool {
    mount.storage() == Storage::None
        && !mount.volume.options.get("o").is_some_and(|flags| flags.contains("bind"))
}

/// A plain volume of the preview, without the original's driver, copies and backups.
fn own_options(preview: &str, original: &Mount) -> VolumeOptions {
    let mut options = VolumeOptions { no_copy: original.volume.no_copy, ..VolumeOptions::default() };
    if is_in_memory(original) {
        options.options.clone_from(&original.volume.options);
    }

    options.labels.clone_from(&original.volume.labels);
    options.labels.retain(|key, _| key == PROJECT_PATH_LABEL);
    options.labels.insert(STACK_LABEL.to_owned(), preview.to_owned());
    options.labels.insert(PREVIEW_LABEL.to_owned(), "true".to_owned());
    options
}
