//! `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf` as a layer on top of the image. Unlike bind mounts they can then be
//! replaced by a rename, as `sed -i` and configuration tools do it.
//!
//! The layer has hard links to the files in the state directory. A container that changes one gets a copy in its writable
//! directory, which is dropped at the next start; so the engine never writes to a path that a container controls.

use std::fs::{self, File, FileTimes};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use super::{ContainerConfig, files};
use crate::EngineError;
use crate::files::changes::{BOUND, Layers, shows_through};
use crate::files::stubs;
use crate::snapshot::Mounts;

/// The most layers that overlayfs stacks.
const MAX_LAYERS: usize = 500;

/// Where the layer of the container with this state directory is, if its last start had one.
pub(crate) fn path(state_dir: &Path) -> PathBuf {
    state_dir.join("etc-layer")
}

/// Whether the container's options allow the layer. Dockerfiles and the scripts of privileged containers count on mounts,
/// and a mount at `/etc` would cover it. A mount at `/dev` leaves no place for [`super::spec::HOSTNAME_MOUNT`].
pub(crate) fn suits(config: &ContainerConfig) -> bool {
    let is_covered = config.mounts.iter().any(|mount| matches!(mount.target.as_str(), "/etc" | "/dev"));
    !(config.is_build_step || config.isolation.confinement.privileged || config.read_only_root || is_covered)
}

/// Puts the layer on top of `mounts` for a container that is about to start, if it `suits` and `/etc` is a directory of
/// the image. Answers whether it did; otherwise the files are to be bind mounts. Blocking.
pub(crate) fn prepare(state_dir: &Path, suits: bool, mounts: &mut Mounts) -> Result<bool, EngineError> {
    let layer = path(state_dir);
    let failed = |error| EngineError::file("write", &layer, error);
    let upper = File::open(&mounts.upper).map_err(|error| EngineError::file("open", &mounts.upper, error))?;
    let of_image = match suits && mounts.lower.len() < MAX_LAYERS && shows_through(upper.as_fd(), "etc") {
        true => Layers::open(&mounts.lower)?.find(b"etc").and_then(|etc| File::from(etc).metadata().ok()),
        false => None,
    };
    let Some(of_image) = of_image.filter(fs::Metadata::is_dir) else {
        return files::remove_dir(&layer).map(|()| false);
    };
    for (_, at) in BOUND {
        let copy = at.trim_start_matches('/');
        stubs::remove_one(upper.as_fd(), copy.as_bytes())
            .map_err(|errno| EngineError::file("reset", at, errno.into()))?;
    }
    fill(state_dir, &layer.join("etc"), &of_image).map_err(failed)?;
    mounts.lower.insert(0, layer);
    Ok(true)
}

/// The topmost layer's `/etc` is the one that shows, so it gets the owner, mode and time of the image's.
fn fill(state_dir: &Path, etc: &Path, of_image: &fs::Metadata) -> io::Result<()> {
    fs::create_dir_all(etc)?;
    for (name, _) in BOUND {
        File::create(state_dir.join(name))?;
        // Missing at the first start. If it cannot be removed, linking fails.
        let _ = fs::remove_file(etc.join(name));
        fs::hard_link(state_dir.join(name), etc.join(name))?;
    }
    chown(etc, Some(of_image.uid()), Some(of_image.gid()))?;
    fs::set_permissions(etc, fs::Permissions::from_mode(of_image.mode() & 0o7777))?;
    File::open(etc)?.set_times(FileTimes::new().set_modified(of_image.modified()?))
}
