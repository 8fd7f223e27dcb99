//! A volume as a mount that a container can be given. All of it blocks.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use agent_runtime::detached;
use agent_volume::Spec;
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;

use super::options::{Elsewhere, System};
use super::{VolumeError, Volumes, directory, host, options};

/// What a volume is mounted from.
#[derive(Debug)]
pub(crate) struct Opened {
    /// A mount of its own, or a directory of the host.
    pub(crate) source: OwnedFd,
    /// The volume's options say so.
    pub(crate) read_only: bool,
}

impl Volumes {
    /// Opens a volume that is mounted: its directory, or what its options or its driver name.
    pub(crate) fn open_for_mount(&self, name: &str) -> Result<Opened, VolumeError> {
        let entry = self.entry(name)?;
        let record = entry.visible().ok_or_else(|| VolumeError::NotFound(name.to_owned()))?;
        let by_path = |path: &Path, read_only| {
            let flags = OFlags::PATH | OFlags::CLOEXEC;
            let source = confined::openat2(CWD, path, flags, Mode::empty(), ResolveFlags::NO_MAGICLINKS);
            Ok(Opened {
                source: source.map_err(|error| host("open the device of a volume", path, error))?,
                read_only,
            })
        };
        if !record.store.is_local() {
            return by_path(&self.data(name), false);
        }
        match options::parse(name, &record.options)?.elsewhere {
            None => Ok(Opened { source: directory::open_data(self, name)?, read_only: false }),
            Some(Elsewhere::Bind { device, read_only }) => by_path(Path::new(&device), read_only),
            Some(Elsewhere::System(system)) => {
                // Again: another container's end may have unmounted it since.
                mount_system(self, name, &system)?;
                Ok(Opened { source: directory::open_data(self, name)?, read_only: system.read_only })
            }
        }
    }
}

/// Where the data of a volume of the driver `local` is.
pub(super) fn mount(volumes: &Volumes, volume: &Spec) -> Result<PathBuf, VolumeError> {
    let name = &volume.name;
    directory::open_data(volumes, name)?;
    match options::parse(name, &volume.options)?.elsewhere {
        Some(Elsewhere::Bind { device, .. }) => return Ok(device.into()),
        Some(Elsewhere::System(system)) => mount_system(volumes, name, &system)?,
        None => {}
    }
    Ok(volumes.data(name))
}

/// A file system is mounted on the volume's directory while anybody uses it, so that all see the same one.
fn mount_system(volumes: &Volumes, name: &str, system: &System) -> Result<(), VolumeError> {
    let data = volumes.data(name);
    if is_mounted(&volumes.of(name), &data)? {
        return Ok(());
    }
    let options = system.resolved(name)?;
    let made = detached::filesystem(&system.fstype, Some(&system.device), &options);
    let made = made.map_err(|source| VolumeError::Option {
        name: name.to_owned(),
        rule: format!("cannot mount {} {}: {}", system.fstype, system.device, in_words(&source)),
    })?;
    detached::attach(made.as_fd(), directory::open_data(volumes, name)?.as_fd())
        .map_err(|error| host("mount on", &data, error))
}

/// Takes away what is mounted for a volume, if anything is.
pub(super) fn unmount(volumes: &Volumes, name: &str) -> Result<(), VolumeError> {
    let of = volumes.of(name);
    let data = of.join("data");
    if data.exists() && is_mounted(&of, &data)? {
        detached::detach(&data).map_err(|error| host("unmount", &data, error))?;
    }
    Ok(())
}

fn in_words(error: &std::io::Error) -> String {
    match error.raw_os_error().map(Errno::from_raw_os_error) {
        Some(Errno::NODEV) => "this kernel has no such file system".to_owned(),
        Some(Errno::INVAL) => format!("the file system does not take these options ({error})"),
        _ => error.to_string(),
    }
}

pub(super) fn is_mounted(of: &Path, data: &Path) -> Result<bool, VolumeError> {
    use std::os::unix::fs::MetadataExt;
    let device = |path: &Path| {
        std::fs::symlink_metadata(path).map(|found| found.dev()).map_err(|error| host("look at", path, error))
    };
    Ok(device(of)? != device(data)?)
}

/// Creates the directories of `path` that are missing in a volume, without following any link.
pub(crate) fn create_subpath(root: BorrowedFd<'_>, path: &str) -> Result<(), VolumeError> {
    let mut parent = subpath(root, "")?;
    for name in path.split('/').filter(|name| !name.is_empty()) {
        match rustix::fs::mkdirat(&parent, name, Mode::from_raw_mode(0o755)) {
            Ok(()) | Err(Errno::EXIST) => parent = subpath(parent.as_fd(), name)?,
            Err(error) => return Err(host("create the subpath", Path::new(path), error)),
        }
    }
    Ok(())
}

/// A path inside a volume or an image, without following any link. Empty is all of it.
pub(crate) fn subpath(root: BorrowedFd<'_>, path: &str) -> Result<OwnedFd, VolumeError> {
    let path = if path.is_empty() { "." } else { path };
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_XDEV;
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    confined::openat2(root, path, flags, Mode::empty(), resolve).map_err(|error| VolumeError::Subpath {
        path: path.to_owned(),
        reason: match error {
            Errno::LOOP => "the path contains a symbolic link, which is not followed".to_owned(),
            Errno::XDEV => "it leads out of the volume".to_owned(),
            Errno::NOENT => "there is no such file or directory".to_owned(),
            error => error.to_string(),
        },
    })
}
