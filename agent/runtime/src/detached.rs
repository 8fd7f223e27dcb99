//! Mounts that a container is to have, made by the agent: detached from every path, and handed to the keeper as
//! descriptors.
//!
//! The keeper has left the host's mount namespace, and what a user binds is in that one, so binds cannot be the
//! keeper's. All functions run in the agent, on any thread. Deliberately absent: finding a source, which is the
//! engine's, and mapping ids, which needs the container's user namespace and is a step of the plan.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use nix::sched::CloneFlags;
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use rustix::mount::{
    FsOpenFlags, MountPropagationFlags, UnmountFlags, fsconfig_set_string, fsopen, mount_change, unmount,
};
use rustix::thread::LinkNameSpaceType;

use crate::plan::step::Attributes;
use crate::rootfs::mount;
use crate::rootfs::overlay::{self, Layers, Naming};
use crate::sys::mount::MountAttr;

/// `TMPFS_MAGIC`.
const TMPFS: u64 = 0x0102_1994;

/// How mounts made later on one side show on the other.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Propagation {
    /// Not at all.
    #[default]
    Private,
    /// The container sees what the host mounts there.
    Slave,
    /// Both see both. Not for containers with a user namespace of their own.
    Shared,
}

/// How far a mount is without write access.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ReadOnly {
    /// It is writable.
    #[default]
    No,
    /// The mount itself, not those below it.
    Top,
    /// With all mounts below it.
    All,
}

/// A detached copy of the mount that `source` lies on, from there on; `recursive` with the mounts below.
pub fn bind(source: BorrowedFd<'_>, recursive: bool) -> io::Result<OwnedFd> {
    mount::clone(source, recursive)
}

/// The host's files with all mounts, for hooks of a container to see: without write access, and what is mounted later on
/// one side does not show on the other.
pub fn host_files() -> io::Result<OwnedFd> {
    let tree = mount::clone_path(Path::new("/"), true)?;
    let set = libc::MOUNT_ATTR_RDONLY;
    let attr = MountAttr { set, propagation: libc::MS_PRIVATE, ..MountAttr::default() };
    mount::change(tree.as_fd(), true, &attr)?;
    Ok(tree)
}

/// Gives the calling thread a mount namespace of its own, from which nothing reaches the host's. It ends with the
/// thread, and what was attached in it is detached then.
pub fn leave_namespace() -> io::Result<()> {
    nix::sched::unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_FS)?;
    mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
    mount::alone();
    Ok(())
}

/// Sets what a detached mount lets a container do. Device nodes never open on it.
pub fn restrict(
    mount: BorrowedFd<'_>,
    read_only: ReadOnly,
    propagation: Propagation,
    recursive: bool,
) -> io::Result<()> {
    let kind = match propagation {
        Propagation::Private => libc::MS_PRIVATE,
        Propagation::Slave => libc::MS_SLAVE,
        Propagation::Shared => libc::MS_SHARED,
    };
    let all = if read_only == ReadOnly::All { libc::MOUNT_ATTR_RDONLY } else { 0 };
    let attr = MountAttr { set: libc::MOUNT_ATTR_NODEV | all, propagation: kind, ..MountAttr::default() };
    mount::change(mount, recursive, &attr)?;
    match read_only {
        ReadOnly::Top => mount::make_read_only(mount, false),
        ReadOnly::No | ReadOnly::All => Ok(()),
    }
}

/// Takes the bits of other users' rights from programs on a detached mount, and the right to be executed.
pub fn forbid(mount: BorrowedFd<'_>, suid: bool, exec: bool, recursive: bool) -> io::Result<()> {
    let bit = |wanted: bool, bit: u64| if wanted { bit } else { 0 };
    let set = bit(suid, libc::MOUNT_ATTR_NOSUID) | bit(exec, libc::MOUNT_ATTR_NOEXEC);
    match set {
        0 => Ok(()),
        set => mount::change(mount, recursive, &MountAttr { set, ..MountAttr::default() }),
    }
}

/// A detached copy of a filesystem in memory that is mounted at `path` in another mount namespace. The calling thread is
/// in that namespace afterwards, so it must be one of its own that ends.
///
/// # Errors
/// When there is a link on the way, something else than a filesystem in memory, or the kernel refuses.
pub fn memory_of(namespace: BorrowedFd<'_>, path: &str) -> io::Result<OwnedFd> {
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_FS)?;
    rustix::thread::move_into_link_name_space(namespace, Some(LinkNameSpaceType::Mount))?;
    let resolve = ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_MAGICLINKS;
    let found = confined::openat2(CWD, path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), resolve)?;
    let kind = rustix::fs::fstatfs(&found)?.f_type;
    if u64::try_from(kind).ok() != Some(TMPFS) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "it is not a filesystem in memory (tmpfs)"));
    }
    mount::clone(found.as_fd(), false)
}

/// A new detached filesystem: `options` are `key=value` or bare words, as `fsconfig(2)` takes them.
pub fn filesystem(fstype: &str, source: Option<&str>, options: &[String]) -> io::Result<OwnedFd> {
    let context = fsopen(fstype, FsOpenFlags::FSOPEN_CLOEXEC)?;
    if let Some(source) = source {
        fsconfig_set_string(&context, "source", source)?;
    }
    options.iter().try_for_each(|option| mount::configure(context.as_fd(), option))?;
    mount::finish(context.as_fd(), Attributes::default())
}

/// Attaches a detached mount on a directory of the host.
pub fn attach(mount: BorrowedFd<'_>, on: BorrowedFd<'_>) -> io::Result<()> {
    mount::attach(mount, on)
}

/// Takes away what is mounted at `path`; whoever uses it still can.
pub fn detach(path: &Path) -> io::Result<()> {
    Ok(unmount(path, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW)?)
}

/// The content of these layers, topmost first, with the ids of the image and without write access.
///
/// # Errors
/// `Unsupported` on kernels that want [`layers_by_name`]; otherwise when the kernel refuses.
pub fn layers(lower: &[PathBuf]) -> io::Result<OwnedFd> {
    stacked(lower, Naming::Descriptors).map_err(|error| match overlay::wants_names(&error) {
        true => io::Error::new(io::ErrorKind::Unsupported, error),
        false => error,
    })
}

/// As [`layers`], on any kernel, for a thread that has called [`leave_namespace`].
pub fn layers_by_name(lower: &[PathBuf]) -> io::Result<OwnedFd> {
    stacked(lower, Naming::Names)
}

fn stacked(lower: &[PathBuf], naming: Naming) -> io::Result<OwnedFd> {
    overlay::open_named(&Layers { lower, writable: None, userns: None, options: &[] }, naming)
}

#[cfg(test)]
mod tests {
    use rustix::fs::openat;

    use super::*;

    fn root_of(path: &Path) -> OwnedFd {
        openat(CWD, path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).unwrap()
    }

    fn write(at: &OwnedFd, name: &str) -> io::Result<()> {
        let flags = OFlags::CREATE | OFlags::WRONLY | OFlags::CLOEXEC;
        Ok(openat(at, name, flags, Mode::from_raw_mode(0o600)).map(drop)?)
    }

    #[test]
    fn a_bind_without_write_access_leaves_its_source_writable() {
        assert!(rustix::process::geteuid().is_root(), "this test makes mounts and must run as root");
        let scratch = tempfile::tempdir().unwrap();
        let source = root_of(scratch.path());
        let clone = bind(source.as_fd(), true).unwrap();
        restrict(clone.as_fd(), ReadOnly::All, Propagation::Private, true).unwrap();
        assert_eq!(write(&clone, "x").unwrap_err().raw_os_error(), Some(libc::EROFS));
        write(&source, "x").unwrap();
    }
}
