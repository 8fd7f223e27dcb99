//! The directories of volumes on disk: `all/<name>/data`, beside it `copying` or `copied` while it is filled, and `trash/`
//! for what is being deleted. Despite its name that is not the users' trash, whose entries stay in `all/`. All of it blocks.
//!
//! Whatever is in a volume was written by containers, so its tree is only walked by descriptor.

use std::fs::{self, DirBuilder, Permissions};
use std::io::ErrorKind;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use rustix::mount::UnmountFlags;

use super::{VolumeError, Volumes, copy, host, limit};
use crate::snapshot::view;

const DIRECTORY: OFlags =
    OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

pub(super) fn open(volumes: &Volumes) -> Result<(), VolumeError> {
    for name in ["all", "trash"] {
        let dir = volumes.inner.root.join(name);
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&dir);
        made.map_err(|error| host("create", &dir, error))?;
    }
    for name in names(&volumes.discard_dir())? {
        if let Err(error) = delete_discarded(&volumes.discard_dir().join(name)) {
            tracing::warn!(%error, "cannot delete a removed volume; will retry at the next start");
        }
    }
    Ok(())
}

/// The names of all volumes that have a directory.
pub(super) fn all(volumes: &Volumes) -> Result<Vec<String>, VolumeError> {
    names(&volumes.inner.root.join("all"))
}

/// Whether anything is in a volume's directory. One that cannot be listed may have files.
pub(super) fn has_files(volumes: &Volumes, name: &str) -> bool {
    match fs::read_dir(volumes.of(name).join("data")) {
        Ok(mut entries) => entries.next().is_some(),
        Err(error) => !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
    }
}

fn names(dir: &Path) -> Result<Vec<String>, VolumeError> {
    let entries = fs::read_dir(dir).map_err(|error| host("list", dir, error))?;
    Ok(entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect())
}

pub(super) fn make(volumes: &Volumes, name: &str, size: Option<(u64, u32)>) -> Result<(), VolumeError> {
    let data = volumes.data(name);
    let made = DirBuilder::new().recursive(true).mode(0o700).create(&data);
    made.map_err(|error| host("create", &data, error))?;
    // As Docker's; nobody but root gets through the directories above it.
    fs::set_permissions(&data, Permissions::from_mode(0o755))
        .map_err(|error| host("create", &data, error))?;
    if let Some((bytes, project)) = size {
        let directory = open_data(volumes, name)?;
        limit::set(name, directory.as_fd(), project, bytes)?;
    }
    Ok(())
}

/// The volume's own directory.
pub(super) fn open_data(volumes: &Volumes, name: &str) -> Result<OwnedFd, VolumeError> {
    open_directory(&volumes.data(name))
}

fn open_directory(path: &Path) -> Result<OwnedFd, VolumeError> {
    rustix::fs::openat(CWD, path, DIRECTORY, Mode::empty()).map_err(|error| host("open", path, error))
}

pub(super) fn is_empty(volumes: &Volumes, name: &str) -> Result<bool, VolumeError> {
    let data = volumes.data(name);
    let mut entries = fs::read_dir(&data).map_err(|error| host("list", &data, error))?;
    Ok(entries.next().is_none())
}

/// Copies what these layers have at `target`; answers whether they have a directory there. Links on the way are
/// followed inside the image only. The copy is made beside the volume, which others may write to meanwhile, and
/// moved in when it is whole; `limit` is the volume's.
pub(super) fn fill(
    volumes: &Volumes,
    name: &str,
    layers: &[PathBuf],
    target: &str,
    limit: Option<(u64, u32)>,
) -> Result<bool, VolumeError> {
    let image =
        view::open(layers).map_err(|error| host("mount the image for", &volumes.data(name), error))?;
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS | ResolveFlags::NO_XDEV;
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let source = match confined::openat2(&image, target, flags, Mode::empty(), resolve) {
        Ok(source) => source,
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Ok(false),
        Err(error) => return Err(host("open the image's", Path::new(target), error)),
    };
    give_up_filling(volumes, name)?;
    let (copying, copied) = copies(volumes, name);
    DirBuilder::new().mode(0o700).create(&copying).map_err(|error| host("create", &copying, error))?;
    let beside = open_directory(&copying)?;
    if let Some((bytes, project)) = limit {
        // Nothing moves between projects, and the copy counts from its first byte.
        limit::set(name, beside.as_fd(), project, bytes)?;
    }
    let failed = |error| host("copy the image's content into", &volumes.data(name), error);
    copy::tree(source.as_fd(), beside.as_fd()).map_err(failed)?;
    fs::rename(&copying, &copied).map_err(|error| host("rename", &copying, error))?;
    finish_filling(volumes, name)
}

/// Moves a whole copy into its volume, and deletes one that is not; answers whether there was a whole one.
pub(super) fn finish_filling(volumes: &Volumes, name: &str) -> Result<bool, VolumeError> {
    let (copying, copied) = copies(volumes, name);
    delete(&copying)?;
    let beside = match rustix::fs::openat(CWD, &copied, DIRECTORY, Mode::empty()) {
        Err(Errno::NOENT) => return Ok(false),
        opened => opened.map_err(|error| host("open", &copied, error))?,
    };
    let data = open_data(volumes, name)?;
    copy::move_in(beside.as_fd(), data.as_fd())
        .map_err(|error| host("move the image's content into", &volumes.data(name), error))?;
    delete(&copied)?;
    Ok(true)
}

/// Deletes what there is of a copy outside the volume.
pub(super) fn give_up_filling(volumes: &Volumes, name: &str) -> Result<(), VolumeError> {
    let (copying, copied) = copies(volumes, name);
    delete(&copying)?;
    delete(&copied)
}

/// Where a copy is made, and where it lies when it is whole.
fn copies(volumes: &Volumes, name: &str) -> (PathBuf, PathBuf) {
    let of = volumes.of(name);
    let data = volumes.data(name);
    // Nothing can be renamed into an image or a plugin's volume from outside.
    match data.parent() == Some(&of) {
        true => (of.join("copying"), of.join("copied")),
        false => (data.join(".roadstead-copying"), data.join(".roadstead-copied")),
    }
}

/// Takes a volume out of sight by one rename; answers what is left to delete.
pub(super) fn discard(
    volumes: &Volumes,
    name: &str,
    project: Option<u32>,
) -> Result<Option<PathBuf>, VolumeError> {
    let of = volumes.of(name);
    let discarded = volumes.fresh_discard_path();
    if let (Some(project), Ok(data)) = (project, open_data(volumes, name)) {
        // Not worth a failed removal: the project's files go, and its number is set anew when it is used again.
        let _ = agent_runtime::quota::forget(data.as_fd(), project);
    }
    // What is mounted for the volume is not its own and must not be deleted with it.
    super::open::unmount(volumes, name)?;
    match fs::rename(&of, &discarded) {
        Ok(()) => Ok(Some(discarded)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(host("remove", &of, error)),
    }
}

/// Deletes a discarded volume. Its mount point stays until the agent's next start if another program has a recursive bind
/// mount of a directory above it: the kernel refuses to remove it meanwhile.
pub(super) fn delete_discarded(path: &Path) -> Result<(), VolumeError> {
    // A mount of its image may have ended after its caller gave up.
    let image_root = agent_volume::image::Image::at(path).root();
    while rustix::mount::unmount(&image_root, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW).is_ok() {}
    match delete(path) {
        Err(VolumeError::Host { source, .. }) if source.kind() == ErrorKind::ResourceBusy => {
            let path = path.display();
            tracing::warn!(%path, "a removed volume is still mounted elsewhere; will retry at the next start");
            Ok(())
        }
        other => other,
    }
}

/// Deletes a file or a tree; links in it are not followed.
pub(super) fn delete(path: &Path) -> Result<(), VolumeError> {
    let is_dir = fs::symlink_metadata(path).is_ok_and(|found| found.is_dir());
    let deleted = if is_dir { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    match deleted {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(host("delete", path, error)),
        _ => Ok(()),
    }
}
