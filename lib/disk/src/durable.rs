//! Replaces a file so that a crash or a power cut leaves either the old content or the new.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// Writes `content` to `path`, by way of a file with the extension `new`. Only the owner can read it.
pub fn replace_file(path: &Path, content: &[u8]) -> io::Result<()> {
    replace_file_via(path, &path.with_extension("new"), &[content]).map(drop)
}

/// As [`replace_file`], with a temporary file in the same directory. Returns the file, open at its end.
pub fn replace_file_via(path: &Path, temporary: &Path, parts: &[&[u8]]) -> io::Result<File> {
    // One that a crash has left may have another mode, or be a link.
    match fs::remove_file(temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(temporary)?;
    let written = parts.iter().try_for_each(|part| file.write_all(part));
    if let Err(error) = written.and_then(|()| file.sync_all()).and_then(|()| fs::rename(temporary, path)) {
        // The disk may be full. The first error is the one to report.
        let _ = fs::remove_file(temporary);
        return Err(error);
    }
    sync_directory_of(path)?;
    Ok(file)
}

/// Removes a file so that no power cut brings it back. That needs no room on the disk.
pub fn remove_file(path: &Path) -> io::Result<()> {
    fs::remove_file(path)?;
    sync_directory_of(path)
}

fn sync_directory_of(path: &Path) -> io::Result<()> {
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, symlink};

    use super::*;

    #[test]
    fn a_leftover_temporary_file_is_not_written_through() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name| folder.path().join(name);
        fs::write(at("other"), "kept").unwrap();
        symlink(at("other"), at("key.new")).unwrap();
        replace_file(&at("key"), b"secret").unwrap();
        assert_eq!(fs::read(at("key")).unwrap(), b"secret");
        assert_eq!(fs::metadata(at("key")).unwrap().mode() & 0o777, 0o600);
        assert_eq!(fs::read(at("other")).unwrap(), b"kept");
    }

    #[test]
    fn a_failed_write_leaves_no_temporary_file() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("taken")).unwrap();
        assert!(replace_file(&folder.path().join("taken"), b"text").is_err());
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
