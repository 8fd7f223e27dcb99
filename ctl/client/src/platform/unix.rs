//! Sockets, permissions and file attributes on Unix.

use std::fs::{DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{
    DirBuilderExt as _, FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::{Path, PathBuf};

use tokio::net::UnixStream;

use super::{Attributes, Version};

/// Connects to a local socket.
pub async fn connect(socket: &Path) -> io::Result<UnixStream> {
    UnixStream::connect(socket).await
}

/// Options for writing a file. Only its owner can read a new one.
pub fn private_file() -> OpenOptions {
    let mut options = File::options();
    options.write(true).mode(0o600);
    options
}

/// Creates a directory that only its owner can enter.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path)
}

/// Creates a temporary directory that only its owner can enter.
pub fn private_temporary(directory: &Path, prefix: &str) -> io::Result<tempfile::TempDir> {
    tempfile::Builder::new().prefix(prefix).permissions(Permissions::from_mode(0o700)).tempdir_in(directory)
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

/// The socket of the user's SSH agent.
pub(crate) fn ssh_agent() -> PathBuf {
    std::env::var_os("SSH_AUTH_SOCK").unwrap_or_default().into()
}

fn nanoseconds(seconds: i64, rest: i64) -> i64 {
    seconds.saturating_mul(1_000_000_000).saturating_add(rest)
}

/// The attributes of the file at `path`, which has this metadata.
pub fn attributes(_path: &Path, file: &Metadata) -> Attributes {
    Attributes {
        mode: file.mode(),
        uid: file.uid(),
        gid: file.gid(),
        modified_ns: nanoseconds(file.mtime(), file.mtime_nsec()),
    }
}

pub(crate) fn version(file: &Metadata) -> Version {
    Version { inode: file.ino(), changed_ns: nanoseconds(file.ctime(), file.ctime_nsec()) }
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
