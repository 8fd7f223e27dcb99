//! Files of this machine that appear under their name once they are whole: what is broken off leaves nothing, and does not
//! take away what was there. Until then a file has no name, or one of its own where the file system wants one.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags, linkat, openat, renameat, statat, unlinkat};
use rustix::io::Errno;

/// A file that is being written.
#[derive(Debug)]
pub struct Whole {
    directory: OwnedFd,
    name: Vec<u8>,
    file: File,
    called: Called,
}

/// The name that a file has meanwhile.
#[derive(Debug)]
enum Called {
    Nothing,
    Otherwise(String),
    /// Its own: a device or pipe is written to as it is.
    Already,
}

impl Whole {
    /// Begins a file of this name in a directory.
    pub fn begin(directory: BorrowedFd<'_>, name: &[u8], mode: Mode) -> io::Result<Self> {
        let found = statat(directory, name, AtFlags::SYMLINK_NOFOLLOW);
        if found.is_ok_and(|found| FileType::from_raw_mode(found.st_mode) == FileType::Directory) {
            let reason = "cannot overwrite a directory with a non-directory";
            return Err(io::Error::other(reason));
        }
        let flags = OFlags::WRONLY | OFlags::CLOEXEC;
        #[cfg(target_os = "linux")]
        let unnamed = openat(directory, ".", flags | OFlags::TMPFILE, mode);
        #[cfg(not(target_os = "linux"))]
        let unnamed = Err::<OwnedFd, _>(Errno::NOTSUP);
        let (file, called) = match unnamed {
            Ok(file) => (file, Called::Nothing),
            Err(_) => {
                let part = part_name();
                let flags = flags | OFlags::CREATE | OFlags::TRUNC | OFlags::NOFOLLOW;
                (openat(directory, part.as_str(), flags, mode)?, Called::Otherwise(part))
            }
        };
        let directory = directory.try_clone_to_owned()?;
        Ok(Self { directory, name: name.to_vec(), file: file.into(), called })
    }

    /// Begins a file at a path.
    ///
    /// # Errors
    /// As [`Whole::begin`].
    pub fn at(path: &Path) -> io::Result<Self> {
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let name = path.file_name().ok_or_else(|| io::Error::other("invalid file name"))?;
        let directory = File::open(folder)?;
        if path.metadata().is_ok_and(|found| !found.is_file() && !found.is_dir()) {
            let name = name.as_bytes().to_vec();
            let file = File::create(path)?;
            return Ok(Self { directory: directory.into(), name, file, called: Called::Already });
        }
        Self::begin(directory.as_fd(), name.as_bytes(), Mode::from_raw_mode(0o666))
    }

    /// The file itself.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Gives it its name.
    ///
    /// # Errors
    /// When the name cannot be taken; there is no file then.
    pub fn finish(mut self) -> io::Result<()> {
        if let Called::Nothing = self.called {
            let own = format!("/proc/self/fd/{}", self.file.as_raw_fd());
            let link =
                |name: &[u8]| linkat(CWD, own.as_str(), &self.directory, name, AtFlags::SYMLINK_FOLLOW);
            match link(&self.name) {
                Err(Errno::EXIST) => {}
                outcome => return Ok(outcome?),
            }
            let part = part_name();
            link(part.as_bytes())?;
            self.called = Called::Otherwise(part);
        }
        if let Called::Otherwise(part) = &self.called {
            renameat(&self.directory, part.as_str(), &self.directory, self.name.as_slice())?;
        }
        self.called = Called::Already;
        Ok(())
    }
}

impl Write for Whole {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Drop for Whole {
    fn drop(&mut self) {
        if let Called::Otherwise(part) = &self.called {
            // Whatever went wrong is told already.
            let _ = unlinkat(&self.directory, part.as_str(), AtFlags::empty());
        }
    }
}

fn part_name() -> String {
    format!(".{}.part", std::process::id())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_whole_or_not_there() {
        let folder = tempfile::tempdir_in("/var/tmp").unwrap();
        let path = folder.path().join("file");
        let write = |text: &[u8]| {
            let mut whole = Whole::at(&path).unwrap();
            whole.write_all(text).unwrap();
            whole
        };
        drop(write(b"never"));
        assert!(!path.exists());
        write(b"one").finish().unwrap();
        drop(write(b"never"));
        write(b"two").finish().unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"two");
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1);
        assert!(Whole::at(folder.path()).is_err());
        Whole::at(Path::new("/dev/null")).unwrap().finish().unwrap();
    }
}
