//! Changing mounts before Linux 5.12, which has no `mount_setattr(2)`: a mount is changed where it is attached, by a name.
//! One that is attached nowhere is for a moment, so this is for threads that have mounts of their own ([`alone`]).
//!
//! Mounts below the one that is changed keep their flags there, and no mount maps ids.

use std::cell::Cell;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};

use rustix::fs::{FileType, StatVfsMountFlags};
use rustix::io::Errno;
use rustix::mount::{MountFlags, MountPropagationFlags, UnmountFlags, mount_change, mount_remount, unmount};

use crate::sys;
use crate::sys::mount::MountAttr;

thread_local! {
    static ALONE: Cell<bool> = const { Cell::new(false) };
}

/// Says that this thread, with the processes it forks, is the only one in its mount namespace.
pub(crate) fn alone() {
    ALONE.set(true);
}

/// As [`super::change`]. Threads that are not alone are told that the kernel cannot.
pub(super) fn change(mount: BorrowedFd<'_>, recursive: bool, attr: &MountAttr) -> io::Result<()> {
    if !ALONE.get() || attr.set & libc::MOUNT_ATTR_IDMAP != 0 {
        return Err(Errno::NOSYS.into());
    }
    let name = format!("/proc/self/fd/{}", mount.as_raw_fd());
    match change_attached(&name, mount, recursive, attr) {
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {}
        done => return done,
    }
    let is_directory = FileType::from_raw_mode(rustix::fs::fstat(mount)?.st_mode) == FileType::Directory;
    super::attach_over(mount, if is_directory { "/" } else { "/proc/version" })?;
    let copied = change_attached(&name, mount, recursive, attr).and_then(|()| super::clone(mount, recursive));
    unmount(&name, UnmountFlags::DETACH)?;
    // The same mount as before to whoever holds the descriptor, but with its new flags.
    sys::descriptor::replace(mount, copied?.as_fd())
}

fn change_attached(name: &str, mount: BorrowedFd<'_>, recursive: bool, attr: &MountAttr) -> io::Result<()> {
    if attr.set != 0 || attr.clear != 0 {
        mount_remount(name, MountFlags::BIND | flags(rustix::fs::fstatvfs(mount)?.f_flag, attr), "")?;
    }
    let below = if recursive { MountPropagationFlags::REC } else { MountPropagationFlags::empty() };
    let kind = u32::try_from(attr.propagation).unwrap_or(0);
    match MountPropagationFlags::from_bits_truncate(kind) {
        none if none.is_empty() => Ok(()),
        kind => Ok(mount_change(name, kind | below)?),
    }
}

/// The flags that a mount has, and those asked for, as `mount(2)` knows them: it sets all of them each time.
fn flags(present: StatVfsMountFlags, attr: &MountAttr) -> MountFlags {
    let known = [
        (StatVfsMountFlags::RDONLY, libc::MOUNT_ATTR_RDONLY, MountFlags::RDONLY),
        (StatVfsMountFlags::NOSUID, libc::MOUNT_ATTR_NOSUID, MountFlags::NOSUID),
        (StatVfsMountFlags::NODEV, libc::MOUNT_ATTR_NODEV, MountFlags::NODEV),
        (StatVfsMountFlags::NOEXEC, libc::MOUNT_ATTR_NOEXEC, MountFlags::NOEXEC),
        (StatVfsMountFlags::NOATIME, libc::MOUNT_ATTR_NOATIME, MountFlags::NOATIME),
        (StatVfsMountFlags::NODIRATIME, libc::MOUNT_ATTR_NODIRATIME, MountFlags::NODIRATIME),
    ];
    let wanted = known
        .into_iter()
        .filter(|(has, bit, _)| attr.set & bit != 0 || (present.contains(*has) && attr.clear & bit == 0));
    wanted.map(|(_, _, flag)| flag).collect()
}
