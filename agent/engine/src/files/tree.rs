//! Trees that images are made of: the layers of an image as they look together, or a directory of the host. They are only read,
//! by descriptors: whatever links are in one lead nowhere outside it.

use std::io::{self, Read as _, Seek as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::Path;
use std::sync::Arc;

use agent_image::chunks;
use bytes::Bytes;
use rustix::fs::{CWD, Dir, Mode, OFlags, fstat, openat};
use rustix::io::Errno;
use tokio::sync::mpsc;

use super::root::{Root, info, link_text, reopen};
use super::{FileInfo, FileKind, FilesError};

/// Links on the way to one path.
const MAX_LINKS: usize = 40;

/// See the module. Clones are the same tree.
#[derive(Debug, Clone)]
pub struct Tree(Arc<Root>);

/// Something in a tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// Its kind, mode, size, times and the text of a link.
    pub info: FileInfo,
    /// Its owner, as the tree has it.
    pub uid: u32,
    /// Its group.
    pub gid: u32,
}

impl Tree {
    pub(crate) fn new(root: OwnedFd) -> Self {
        Self(Arc::new(Root::new(root)))
    }

    /// A directory of the host.
    pub fn open(directory: &Path) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(Self::new(openat(CWD, directory, flags, Mode::empty())?))
    }

    /// What is under a path, a link at its end followed or not; `None` when there is nothing.
    pub fn look(&self, path: &[u8], follow: bool) -> Result<Option<Found>, FilesError> {
        let failed = |fault| FilesError::system("read", path, fault);
        let marked = match self.0.find(relative(path), follow) {
            Ok(marked) => marked,
            Err(Errno::NOENT | Errno::NOTDIR) => return Ok(None),
            Err(fault) => return Err(failed(fault)),
        };
        let stat = fstat(&marked).map_err(failed)?;
        let name = path.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
        let info = info(marked.as_fd(), name.to_vec()).map_err(failed)?;
        Ok(Some(Found { info, uid: stat.st_uid, gid: stat.st_gid }))
    }

    /// The names in a directory, in order.
    pub fn names(&self, path: &[u8]) -> Result<Vec<Vec<u8>>, FilesError> {
        let failed = |fault| FilesError::system("list", path, fault);
        let directory = self.0.directory(relative(path)).map_err(failed)?;
        let mut names = Vec::new();
        for entry in Dir::read_from(&directory).map_err(failed)? {
            let name = entry.map_err(failed)?.file_name().to_bytes().to_vec();
            if name != b"." && name != b".." {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    /// What is in a file, links followed; `None` when there is none of that name.
    ///
    /// # Errors
    /// When it is longer than `limit` bytes, or cannot be read.
    pub fn read(&self, path: &[u8], limit: u64) -> Result<Option<Vec<u8>>, FilesError> {
        match self.look(path, true)? {
            None => return Ok(None),
            Some(found) if found.info.kind != FileKind::File => {
                return Err(FilesError::refused(path, "not a regular file"));
            }
            Some(found) if found.info.size > limit => {
                return Err(FilesError::refused(path, format!("it is longer than {limit} bytes")));
            }
            Some(_) => {}
        }
        let mut bytes = Vec::new();
        let file = self.file(path)?;
        let read = file.take(limit).read_to_end(&mut bytes);
        read.map_err(|fault| FilesError::refused(path, fault.to_string()))?;
        Ok(Some(bytes))
    }

    /// A regular file piece by piece, as whoever takes archives wants it.
    pub fn pieces(&self, path: &[u8]) -> Result<mpsc::Receiver<Option<Bytes>>, FilesError> {
        Ok(chunks(self.file(path)?))
    }

    /// At most `length` bytes of a regular file, from `offset` on.
    pub fn range(&self, path: &[u8], offset: u64, length: u64) -> Result<Vec<u8>, FilesError> {
        let mut file = self.file(path)?;
        let mut bytes = Vec::new();
        let read =
            file.seek(io::SeekFrom::Start(offset)).and_then(|_| file.take(length).read_to_end(&mut bytes));
        read.map_err(|fault| FilesError::refused(path, fault.to_string()))?;
        Ok(bytes)
    }

    /// A regular file, opened for reading.
    pub fn file(&self, path: &[u8]) -> Result<std::fs::File, FilesError> {
        let marked = self.mark(path, true)?;
        if !fstat(&marked).is_ok_and(|stat| rustix::fs::FileType::from_raw_mode(stat.st_mode).is_file()) {
            return Err(FilesError::refused(path, "not a regular file"));
        }
        reopen(marked.as_fd()).map(Into::into).map_err(|fault| FilesError::system("open", path, fault))
    }

    pub(super) fn mark(&self, path: &[u8], follow: bool) -> Result<OwnedFd, FilesError> {
        self.0.find(relative(path), follow).map_err(|fault| FilesError::system("read", path, fault))
    }

    /// The path without links and dots, from the tree's root and without a leading slash. What does not exist stays as it is
    /// written. A link at the end is followed as well.
    pub fn resolve(&self, path: &[u8]) -> Result<Vec<u8>, FilesError> {
        let split = |path: &[u8]| -> Vec<Vec<u8>> {
            path.split(|byte| *byte == b'/')
                .filter(|part| !part.is_empty())
                .rev()
                .map(<[u8]>::to_vec)
                .collect()
        };
        let mut waiting = split(path);
        let mut done = Vec::<Vec<u8>>::new();
        let mut links = 0;
        while let Some(part) = waiting.pop() {
            match part.as_slice() {
                b"." => continue,
                b".." => {
                    done.pop();
                    continue;
                }
                _ => done.push(part),
            }
            let here = done.join(&b'/');
            let Ok(marked) = self.0.find(&here, false) else { continue };
            let is_link = fstat(&marked).is_ok_and(|stat| {
                rustix::fs::FileType::from_raw_mode(stat.st_mode) == rustix::fs::FileType::Symlink
            });
            if !is_link {
                continue;
            }
            links += 1;
            if links > MAX_LINKS {
                return Err(FilesError::refused(path, "too many levels of symbolic links"));
            }
            let text = link_text(marked.as_fd()).map_err(|fault| FilesError::system("read", path, fault))?;
            done.pop();
            if text.starts_with(b"/") {
                done.clear();
            }
            waiting.extend(split(&text));
        }
        Ok(done.join(&b'/'))
    }
}

fn relative(path: &[u8]) -> &[u8] {
    let start = path.iter().position(|byte| *byte != b'/').unwrap_or(path.len());
    path.get(start..).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_path_is_resolved_inside_the_tree() {
        let directory = tempfile::tempdir().unwrap();
        let at = |path: &str| directory.path().join(path);
        std::fs::create_dir_all(at("usr/lib")).unwrap();
        std::fs::write(at("usr/lib/a"), "text").unwrap();
        symlink("usr/lib", at("lib")).unwrap();
        symlink("/lib/../lib", at("way")).unwrap();
        symlink("../../../../etc", at("out")).unwrap();
        symlink("round", at("round")).unwrap();
        let tree = Tree::open(directory.path()).unwrap();
        let resolve = |path: &str| tree.resolve(path.as_bytes()).map(|path| String::from_utf8(path).unwrap());
        for (path, expected) in [
            ("/lib/a", "usr/lib/a"),
            ("way/new/b", "usr/lib/new/b"),
            ("./lib/./../x", "usr/x"),
            ("/out/passwd", "etc/passwd"),
            ("/", ""),
        ] {
            assert_eq!(resolve(path).unwrap(), expected, "{path}");
        }
        assert!(resolve("round/x").is_err());
        assert_eq!(tree.read(b"/way/a", 9).unwrap().as_deref(), Some(&b"text"[..]));
        assert!(tree.read(b"/way/a", 3).is_err() && tree.read(b"/way/b", 3).unwrap().is_none());
        assert_eq!(tree.names(b"/way").unwrap(), [b"a"]);
        assert_eq!(tree.look(b"lib", false).unwrap().unwrap().info.kind, FileKind::Symlink);
    }
}
