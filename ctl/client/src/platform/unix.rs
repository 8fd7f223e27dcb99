//! Sockets, permissions and file attributes on Unix.

use std::fs::{File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use tokio::net::UnixStream;

/// Connects to a local socket.
pub(crate) async fn connect(socket: &Path) -> io::Result<UnixStream> {
    UnixStream::connect(socket).await
}

/// Creates or truncates a file. Only its owner can read a new one.
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    File::options().write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Creates a temporary file with the permissions of an ordinary new file, so that it can replace one.
pub(crate) fn shared_temporary(directory: &Path) -> io::Result<tempfile::NamedTempFile> {
    tempfile::Builder::new().permissions(Permissions::from_mode(0o666)).tempfile_in(directory)
}

pub(crate) fn is_socket(path: &Path) -> bool {
    path.metadata().is_ok_and(|found| found.file_type().is_socket())
}

/// Tells this user on this machine from others. Builders key their copies of build contexts by its hash.
pub(crate) fn user_identity() -> impl std::hash::Hash {
    (rustix::system::uname().nodename().to_owned(), rustix::process::getuid().as_raw())
}

/// What archives and change detection need to know about a file.
pub(crate) struct Attributes {
    /// The type and the permissions, as in `st_mode`.
    pub(crate) mode: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) inode: u64,
    /// When the content last changed, in nanoseconds since 1970.
    pub(crate) modified_ns: i64,
    /// When the content or an attribute last changed, in nanoseconds since 1970.
    pub(crate) changed_ns: i64,
}

pub(crate) fn attributes(file: &Metadata) -> Attributes {
    let nanoseconds = |seconds: i64, rest: i64| seconds.saturating_mul(1_000_000_000).saturating_add(rest);
    Attributes {
        mode: file.mode(),
        uid: file.uid(),
        gid: file.gid(),
        inode: file.ino(),
        modified_ns: nanoseconds(file.mtime(), file.mtime_nsec()),
        changed_ns: nanoseconds(file.ctime(), file.ctime_nsec()),
    }
}

/// Makes the kinds of files and the modes that tests need.
#[cfg(test)]
pub(crate) mod fixtures {
    pub(crate) use std::os::unix::fs::symlink;
    pub(crate) use std::os::unix::net::UnixListener as Listener;

    use super::*;

    pub(crate) fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
        std::fs::set_permissions(path, Permissions::from_mode(mode))
    }
}
