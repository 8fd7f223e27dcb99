//! Pipes and file attributes on Windows. A file there has no mode: it gets the permissions of its directory, and those
//! of a user's profile keep other users out.

use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, Read as _};
use std::os::windows::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use buildkit::mode::{DIRECTORY, FILE, SYMLINK};
use tokio::net::windows::named_pipe::{ClientOptions, NamedPipeClient};

use super::{Attributes, Version};

/// Where the SSH agent of Windows listens.
const SSH_AGENT: &str = r"\\.\pipe\openssh-ssh-agent";
/// From 1601 to 1970, in the steps of 100 nanoseconds that Windows counts.
const UNIX_EPOCH: i64 = 116_444_736_000_000_000;

/// Connects to a named pipe.
#[expect(clippy::unused_async, reason = "as on Unix")]
pub async fn connect(pipe: &Path) -> io::Result<NamedPipeClient> {
    if !is_socket(pipe) {
        return Err(io::ErrorKind::NotFound.into());
    }
    ClientOptions::new().open(pipe)
}

/// Options for writing a file.
pub fn private_file() -> OpenOptions {
    let mut options = File::options();
    options.write(true);
    options
}

/// Creates a directory.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    std::fs::create_dir(path)
}

/// Creates a temporary directory.
pub fn private_temporary(directory: &Path, prefix: &str) -> io::Result<tempfile::TempDir> {
    tempfile::Builder::new().prefix(prefix).tempdir_in(directory)
}

pub(crate) fn shared_temporary(directory: &Path) -> io::Result<tempfile::NamedTempFile> {
    tempfile::NamedTempFile::new_in(directory)
}

pub(crate) fn is_socket(path: &Path) -> bool {
    container_spec::windows::slashed(path).starts_with("//./pipe/")
}

/// Tells this user on this machine from others. Builders key their copies of build contexts by its hash.
pub(crate) fn user_identity() -> impl std::hash::Hash {
    ["COMPUTERNAME", "USERNAME"].map(std::env::var_os)
}

/// The pipe of the user's SSH agent.
pub(crate) fn ssh_agent() -> PathBuf {
    let named = std::env::var_os("SSH_AUTH_SOCK").map(PathBuf::from);
    named.filter(|path| is_socket(path)).unwrap_or_else(|| SSH_AGENT.into())
}

fn nanoseconds(file_time: u64) -> i64 {
    file_time.cast_signed().saturating_sub(UNIX_EPOCH).saturating_mul(100)
}

/// The attributes that a checkout on Linux would usually have: scripts and programs are executable, and nothing else.
pub fn attributes(path: &Path, file: &Metadata) -> Attributes {
    let is_program = || {
        let mut start = Vec::new();
        let read = File::open(path).and_then(|file| file.take(4).read_to_end(&mut start));
        read.is_ok() && (start.starts_with(b"#!") || start == b"\x7fELF")
    };
    let mode = if file.is_symlink() {
        SYMLINK | 0o777
    } else if file.is_dir() {
        DIRECTORY | 0o755
    } else if is_program() {
        FILE | 0o755
    } else {
        FILE | 0o644
    };
    Attributes { mode, modified_ns: nanoseconds(file.last_write_time()), ..Attributes::default() }
}

pub(crate) fn version(file: &Metadata) -> Version {
    Version { inode: file.creation_time(), changed_ns: nanoseconds(file.last_write_time()) }
}
