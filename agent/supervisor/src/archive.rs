//! The volumes of a task whose content comes from an archive of its stack.

use std::path::{Path, PathBuf};

use agent_engine::Engine;
use agent_engine::image::Reference;
use agent_engine::volume::Archive;
use agent_node::error::describe;
use container_spec::mount::{Kind, Mount};
use container_spec::task::PROJECT_PATH_LABEL;
use proto::v1::TaskAssignment;

/// Keeps the image's content out of these volumes, and names those that are made for this task alone.
pub(crate) fn prepare_mounts(task: &TaskAssignment, mounts: &mut [Mount]) {
    let files = task.container.iter().flat_map(|container| &container.files);
    for (number, file) in files.filter(|file| file.is_archive).enumerate() {
        let Some(mount) = mounts.iter_mut().find(|mount| is_volume_at(mount, &file.target)) else { continue };
        mount.volume.no_copy = true;
        if mount.source.is_empty() && mount.read_only {
            mount.source = format!("{}.{}.{}.files{number}", task.service_name, task.slot, task.task_id);
            mount.anonymous = true;
        }
    }
}

/// The images that carry the task's large archives.
pub(crate) fn images(task: &TaskAssignment) -> Vec<Reference> {
    task.container
        .iter()
        .flat_map(|container| &container.files)
        .filter_map(|file| file.image.parse().ok())
        .collect()
}

/// Unpacks the task's archives into the volumes among its container's `mounts`.
///
/// # Errors
/// When an archive is missing, damaged or too large, or no volume is mounted at its target.
pub(crate) async fn unpack_all(
    engine: &Engine,
    task: &TaskAssignment,
    mounts: &[Mount],
) -> Result<(), String> {
    let wanted = task.container.iter().flat_map(|container| &container.files);
    for (wanted, file) in wanted.zip(&task.files).filter(|(wanted, _)| wanted.is_archive) {
        let failed =
            |reason: &str| format!("cannot unpack the project's files for {}: {reason}", wanted.target);
        let mount = mounts.iter().find(|mount| is_volume_at(mount, &wanted.target));
        let mount = mount.ok_or_else(|| failed("no volume is mounted there"))?;
        let archive = if wanted.image.is_empty() {
            Archive::Bytes(file.value.clone().ok_or_else(|| failed("the controller did not send them"))?.data)
        } else {
            let (digest, file) = engine
                .images()
                .open_only_layer(&wanted.image)
                .await
                .map_err(|error| failed(&describe(&error)))?;
            Archive::File { digest: digest.hex().to_owned(), file }
        };
        let mount_points = mount_points(task, mount, mounts);
        let filled =
            engine.fill_volume(&mount.source, archive, mount.subpath.clone().into(), mount_points).await;
        filled.map_err(|error| failed(&describe(&error)))?;
    }
    for mount in mounts.iter().filter(|mount| mount.volume.labels.contains_key(PROJECT_PATH_LABEL)) {
        if let Err(error) = engine.expect_project_files(&mount.source).await {
            tracing::warn!(
                volume = mount.source,
                error = describe(&error),
                "files that the project gets later may not reach this volume"
            );
        }
    }
    Ok(())
}

fn is_volume_at(mount: &Mount, target: &str) -> bool {
    mount.kind == Kind::Volume && Path::new(&mount.target) == Path::new(target)
}

/// The paths in the volume of `mount` on which the task mounts something else.
fn mount_points(task: &TaskAssignment, mount: &Mount, mounts: &[Mount]) -> Vec<PathBuf> {
    let targets = mounts.iter().map(|other| &other.target).chain(task.files.iter().map(|file| &file.path));
    let below = targets.filter_map(|target| Path::new(target).strip_prefix(&mount.target).ok());
    below
        .filter(|path| !path.as_os_str().is_empty())
        .map(|path| Path::new(&mount.subpath).join(path))
        .collect()
}
