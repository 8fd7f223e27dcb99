//! Lists, compares and copies trees of files. It is the base of snapshots by reflink, of their transfer, and of backups.
//!
//! Containers have written these trees, and may be changing them. So every path is opened below a [`Root`], and no link is
//! ever followed. All of it blocks.

mod blocks;
mod listing;
mod replica;
mod steps;
pub(crate) mod stream;

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, ResolveFlags};
use rustix::io::Errno;

pub(crate) use self::blocks::copy_sparse;
pub(crate) use self::listing::{Entry, Kind, Listed, Listing, Time};
pub(crate) use self::replica::Replica;

/// The directory at the top of a tree. Paths below it are bytes without a leading slash; its own is empty.
#[derive(Debug)]
pub(crate) struct Root(File);

/// A name in a directory that is held open, so that nobody can put a link in the way.
struct Place {
    directory: OwnedFd,
    name: Vec<u8>,
}

impl Place {
    /// For calls that take no descriptor. They must not follow a link at the end.
    fn path(&self) -> PathBuf {
        by_descriptor(&self.directory).join(std::ffi::OsStr::from_bytes(&self.name))
    }
}

fn by_descriptor(file: &impl AsRawFd) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

/// The directory and the name of a path.
pub(crate) fn split(path: &[u8]) -> (&[u8], &[u8]) {
    match path.iter().rposition(|byte| *byte == b'/') {
        Some(slash) => (&path[..slash], &path[slash + 1..]),
        None => (&[], path),
    }
}

/// Whether a call has failed because a running program has removed or replaced what was listed.
fn has_vanished(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP))
}

impl Root {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        Ok(Self(rustix::fs::open(path, flags, Mode::empty())?.into()))
    }

    /// The directory itself, to lock it.
    pub(crate) fn file(&self) -> &File {
        &self.0
    }

    fn open_below(&self, path: &[u8], flags: OFlags) -> io::Result<OwnedFd> {
        let path = if path.is_empty() { b"." } else { path };
        let path = Path::new(std::ffi::OsStr::from_bytes(path));
        let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_XDEV;
        Ok(confined::openat2(&self.0, path, flags | OFlags::CLOEXEC, Mode::empty(), resolve)?)
    }

    fn place(&self, path: &[u8]) -> io::Result<Place> {
        let (directory, name) = if path.is_empty() { (path, &b"."[..]) } else { split(path) };
        if name.is_empty() || name == b".." {
            return Err(Errno::INVAL.into());
        }

        let directory = self.open_below(directory, OFlags::PATH | OFlags::DIRECTORY)?;
        Ok(Place { directory, name: name.to_vec() })
    }

    /// Opens a regular file. Its type is checked first, because opening a device or a pipe has effects.
    fn open_file(&self, path: &[u8], access: OFlags) -> io::Result<File> {
        let handle = File::from(self.open_below(path, OFlags::PATH)?);
        if !handle.metadata()?.is_file() {
            return Err(Errno::NOENT.into());
        }

        let flags = access | OFlags::NOATIME | OFlags::NONBLOCK | OFlags::CLOEXEC;
        Ok(rustix::fs::open(by_descriptor(&handle), flags, Mode::empty())?.into())
    }

    pub(crate) fn read(&self, path: &[u8]) -> io::Result<File> {
        self.open_file(path, OFlags::RDONLY)
    }

    /// Opens the very file that was listed, or fails as if it had been removed.
    pub(crate) fn read_listed(&self, path: &[u8], listed: &Listed) -> io::Result<File> {
        let file = self.read(path)?;
        if file.metadata()?.ino() != listed.inode {
            return Err(Errno::NOENT.into());
        }
        Ok(file)
    }
}
