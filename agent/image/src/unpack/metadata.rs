//! Owner, mode, extended attributes and times, always on a descriptor or on a name that is not followed.

use std::os::fd::BorrowedFd;

use rustix::fs::{
    AtFlags, Gid, Mode, Timespec, Timestamps, Uid, XattrFlags, chmodat, chownat, fchmod, fchown, fsetxattr,
    futimens, utimensat,
};
use rustix::io::Errno;

use super::archive::Entry;
use super::{UnpackError, attribute};

/// Applies everything but times to a file or directory that was opened by its creation.
pub(super) fn apply(fd: BorrowedFd<'_>, entry: &Entry) -> Result<(), UnpackError> {
    // The owner first: changing it drops setuid bits and file capabilities.
    fchown(fd, Some(Uid::from_raw(entry.uid)), Some(Gid::from_raw(entry.gid)))
        .map_err(|fault| cannot_own(entry, fault))?;
    fchmod(fd, Mode::from_raw_mode(entry.mode))
        .map_err(|fault| UnpackError::write("set the mode of", &entry.path, fault))?;
    for (name, value) in entry.xattrs.iter().filter(|(name, _)| attribute::is_kept(name)) {
        let outcome = if name == attribute::CAPABILITY {
            fsetxattr(fd, name.as_slice(), &attribute::plain_capability(value), XattrFlags::empty())
        } else {
            fsetxattr(fd, name.as_slice(), value, XattrFlags::empty())
        };
        match outcome {
            // A file system without them does without, as in Docker.
            Err(Errno::OPNOTSUPP) if name != attribute::CAPABILITY => {}
            outcome => {
                outcome.map_err(|fault| UnpackError::write("set an attribute of", &entry.path, fault))?;
            }
        }
    }
    Ok(())
}

/// Applies owner, mode and times to a device or fifo that was just created as `name` in `parent`.
pub(super) fn apply_to_node(parent: BorrowedFd<'_>, name: &[u8], entry: &Entry) -> Result<(), UnpackError> {
    apply_to_link(parent, name, entry)?;
    // A node cannot be opened for real: that would reach the device. This name was made a moment ago by the only one
    // who writes here, so no link can stand for it.
    chmodat(parent, name, Mode::from_raw_mode(entry.mode), AtFlags::empty())
        .map_err(|fault| UnpackError::write("set the mode of", &entry.path, fault))
}

/// Applies owner and times to a symbolic link; links have no mode.
pub(super) fn apply_to_link(parent: BorrowedFd<'_>, name: &[u8], entry: &Entry) -> Result<(), UnpackError> {
    let uid = Uid::from_raw(entry.uid);
    let gid = Gid::from_raw(entry.gid);
    chownat(parent, name, Some(uid), Some(gid), AtFlags::SYMLINK_NOFOLLOW)
        .map_err(|fault| cannot_own(entry, fault))?;
    utimensat(parent, name, &entry.timestamps(), AtFlags::SYMLINK_NOFOLLOW)
        .map_err(|fault| UnpackError::write("set the time of", &entry.path, fault))
}

fn cannot_own(entry: &Entry, fault: Errno) -> UnpackError {
    if fault == Errno::INVAL && agent_runtime::rootless::is_rootless() {
        let reason = "its owner is beyond your subordinate IDs; add a range to /etc/subuid and /etc/subgid";
        return UnpackError::refused(&entry.path, reason);
    }
    UnpackError::write("set the owner of", &entry.path, fault)
}

/// Sets the times of something that is open.
pub(super) fn apply_times(fd: BorrowedFd<'_>, path: &[u8], times: &Timestamps) -> Result<(), UnpackError> {
    futimens(fd, times).map_err(|fault| UnpackError::write("set the time of", path, fault))
}

impl Entry {
    /// Its modification time, which is also given to it as its access time.
    pub fn timestamps(&self) -> Timestamps {
        let (seconds, nanoseconds) = self.mtime;
        let time = Timespec { tv_sec: seconds, tv_nsec: i64::from(nanoseconds) };
        Timestamps { last_access: time, last_modification: time }
    }
}
