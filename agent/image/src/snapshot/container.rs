//! The writable directories of one container: `containers/<id>/{upper,work}`.
//!
//! overlayfs shows the upper directory's own owner and mode as those of `/`, so it gets what the image's topmost layer
//! says of its root, shifted into the container's ids.

use std::fs::{self, DirBuilder, Permissions};
use std::os::fd::AsFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown};
use std::path::Path;

use super::{DiffId, IdRange, Mounts, SnapshotError, Snapshots, store};

pub(super) fn prepare(
    snapshots: &Snapshots,
    id: &str,
    layers: &[DiffId],
    owner: IdRange,
) -> Result<Mounts, SnapshotError> {
    check(id)?;
    if let Some(layer) = layers.iter().rev().find(|layer| !snapshots.has_layer(layer)) {
        return Err(SnapshotError::MissingLayer { layer: layer.clone() });
    }
    let mut lower = snapshots.lower_dirs(layers);
    let top = lower.first().ok_or(SnapshotError::NoLayers)?;
    let root = fs::metadata(top).map_err(|fault| store(top, &fault))?;
    let own = snapshots.dir("containers").join(id);
    let upper = own.join("upper");
    let work = own.join("work");
    lower.push(snapshots.dir("mountpoints"));
    for dir in [&own, &upper, &work] {
        DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(|fault| store(dir, &fault))?;
    }
    clear_volatile_mark(&work);
    let shifted = |id: u32| owner.outside(id).unwrap_or(owner.base);
    give(&work, owner.base, owner.base)?;
    give(&upper, shifted(root.uid()), shifted(root.gid()))?;
    fs::set_permissions(&upper, Permissions::from_mode(root.mode() & 0o7777))
        .map_err(|fault| store(&upper, &fault))?;
    Ok(Mounts { lower, upper, work })
}

/// Both belong to the project: overlayfs renames from one into the other, which does not cross projects.
pub(super) fn limit(own: &Path, project: u32, bytes: u64) -> Result<(), SnapshotError> {
    for dir in [own.to_owned(), own.join("upper"), own.join("work")] {
        let opened = fs::File::open(&dir).map_err(|fault| store(&dir, &fault))?;
        agent_runtime::quota::limit(opened.as_fd(), project, bytes).map_err(|fault| store(&dir, &fault))?;
    }
    Ok(())
}

pub(super) fn remove(snapshots: &Snapshots, id: &str) -> Result<(), SnapshotError> {
    check(id)?;
    let own = snapshots.dir("containers").join(id);
    clear_volatile_mark(&own.join("work"));
    // Most containers write nothing but into their mounts. What overlayfs leaves in its own directory is empty, too.
    let empty = ["upper", "work/work", "work", ""].iter().all(|name| fs::remove_dir(own.join(name)).is_ok());
    if empty { Ok(()) } else { snapshots.discard(&own) }
}

/// overlayfs marks the directory of a volatile mount, and refuses to mount it again. If the mark stays, that mount says so.
fn clear_volatile_mark(work: &Path) {
    let _ = fs::remove_file(work.join("work/incompat/volatile/dirty"));
    let _ = ["work/incompat/volatile", "work/incompat"]
        .iter()
        .try_for_each(|name| fs::remove_dir(work.join(name)));
}

fn give(path: &Path, uid: u32, gid: u32) -> Result<(), SnapshotError> {
    chown(path, Some(uid), Some(gid)).map_err(|fault| store(path, &fault))
}

/// Ids become directory names; an id that were a path would reach elsewhere.
fn check(id: &str) -> Result<(), SnapshotError> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    if !id.is_empty() && id.len() <= 128 && id.bytes().all(plain) {
        Ok(())
    } else {
        Err(SnapshotError::BadId { id: id.chars().take(80).collect() })
    }
}
