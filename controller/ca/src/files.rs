//! Files nobody but their owner may read: directories 0700, files 0600, and a
//! file is either the old one or the new one, also after a power cut.

use std::fs::{DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::Path;

pub(crate) const ROOT_KEY: &str = "root.key";

pub(crate) const ROOT: &str = "root.pem";

/// Makes a directory (and its parents) that only the owner may enter.
pub(crate) fn private_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    // It may have been there before, with other permissions.
    std::fs::set_permissions(dir, Permissions::from_mode(0o700))?;
    match dir.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => File::open(parent)?.sync_all(),
        _ => Ok(()),
    }
}

/// Writes a whole file: temporary name, fsync, rename, fsync of the directory.
///
/// # Errors
/// Whatever the file system answers; the old file is then still there.
pub fn write_private(path: &Path, content: &[u8]) -> io::Result<()> {
    let (Some(dir), Some(name)) = (path.parent(), path.file_name()) else {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "not the path of a file"));
    };
    let mut temporary = std::ffi::OsString::from(".");
    temporary.push(name);
    temporary.push(".new");
    disk::replace_file_via(path, &dir.join(temporary), &[content]).map(drop)
}

/// Reads a file that may be absent.
pub fn read_if_there(path: &Path) -> io::Result<Option<String>> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Removes a file that may be absent, also for after a power cut.
pub(crate) fn remove_if_there(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
        Ok(()) => path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_owner_can_read_what_was_written() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().join("ca");
        std::fs::create_dir(&dir).unwrap();
        private_dir(&dir).unwrap();
        let path = dir.join("root.key");
        write_private(&path, b"old").unwrap();
        std::fs::write(dir.join(".root.key.new"), b"left by a crash").unwrap();
        write_private(&path, b"new").unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"new");
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(std::fs::metadata(&dir).unwrap().permissions().mode() & 0o777, 0o700);
        assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 1);
    }
}
