//! Layers that are put together from parts of trees, as COPY and ADD do it. The layer goes over another tree: directories that
//! are there already stay as they are, and nothing is written through a link.

use std::collections::BTreeSet;
use std::io::{self, BufWriter, Write};
use std::os::fd::AsFd as _;
use std::rc::Rc;

use bytes::Bytes;
use rustix::fs::{AtFlags, FileType, Mode, OFlags, Timespec, fstat, openat, statat};
use tokio::sync::mpsc;

use super::pack::{Change, Owners, PackError, Packer};
use super::root::{READ, child};
use super::tree::Tree;
use super::{FileKind, FilesError};

/// Directories inside each other.
const DEPTH: usize = 900;
/// Bytes of an archive that are handed on at once, and how many of these wait.
const PIECE: usize = 256 << 10;
const PIECES: usize = 4;

/// Says which things are taken, by their paths below what is copied; of a directory that is not, nothing is.
pub type Wanted<'a> = &'a dyn Fn(&[u8]) -> bool;

/// A layer that is being written. Paths are those in the image, without a leading slash and as [`Tree::resolve`] has them.
pub struct LayerWriter<'s> {
    packer: Packer<&'s mut dyn Write>,
    over: Option<Tree>,
    /// Directories that the layer has.
    made: BTreeSet<Vec<u8>>,
    now: Timespec,
}

impl std::fmt::Debug for LayerWriter<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LayerWriter").field("made", &self.made.len()).finish_non_exhaustive()
    }
}

impl<'s> LayerWriter<'s> {
    /// Into `sink`, over a tree if there is one; what is made anew gets the time `now`, in seconds since 1970.
    pub fn new(sink: &'s mut dyn Write, over: Option<Tree>, change: Change, now: i64) -> Self {
        let mut packer = Packer::new(sink, Owners::AsSeen);
        packer.change = change;
        Self { packer, over, made: BTreeSet::new(), now: Timespec { tv_sec: now, tv_nsec: 0 } }
    }

    /// What becomes of things from now on.
    pub fn rewrite(&mut self, change: Change) {
        self.packer.change = change;
    }

    /// Sees to it that a directory is there, with those on the way: as they are below, or new ones with this owner and mode.
    pub fn directory(&mut self, path: &[u8], uid: u32, gid: u32, mode: u32) -> Result<(), PackFault> {
        let ends = path.iter().enumerate().filter(|(_, byte)| **byte == b'/').map(|(at, _)| at);
        for end in ends.chain([path.len()]) {
            let part = path.get(..end).unwrap_or_default();
            if part.is_empty() || !self.made.insert(part.to_vec()) {
                continue;
            }
            let below = self.over.as_ref().map(|over| over.look(part, false)).transpose()?.flatten();
            match below {
                Some(found) if found.info.kind == FileKind::Directory => {
                    let (seconds, nanoseconds) = found.info.mtime;
                    let mtime = Timespec { tv_sec: seconds, tv_nsec: nanoseconds.into() };
                    self.packer.directory(part, found.info.mode, found.uid, found.gid, mtime)?;
                }
                Some(_) => {
                    return Err(FilesError::refused(part, "it exists and is not a directory").into());
                }
                None => self.packer.directory(part, mode, uid, gid, self.now)?,
            }
        }
        Ok(())
    }

    /// Writes a file of these bytes.
    pub fn file(&mut self, path: &[u8], mode: u32, content: &[u8]) -> Result<(), PackFault> {
        self.check_place(path, false)?;
        Ok(self.packer.text(path, mode, self.now, content)?)
    }

    /// Writes a symbolic link.
    pub fn symlink(&mut self, path: &[u8], target: &[u8]) -> Result<(), PackFault> {
        self.check_place(path, false)?;
        Ok(self.packer.symlink(path, target, self.now)?)
    }

    /// Deletes a path of the layers below.
    pub fn whiteout(&mut self, path: &[u8]) -> Result<(), PackFault> {
        Ok(self.packer.marker(&super::layer::whiteout(path))?)
    }

    /// Copies one entry of a tree in place of whatever is at `target`; a directory without its content.
    pub fn entry(&mut self, tree: &Tree, source: &[u8], target: &[u8]) -> Result<(), PackFault> {
        let marked = tree.mark(source, false)?;
        let stat = fstat(&marked).map_err(|fault| FilesError::system("read", source, fault))?;
        self.made.insert(target.to_vec());
        Ok(self.packer.one(marked.as_fd(), &stat, target)?)
    }

    /// Copies what is under `source` in a tree, a link at its end not followed, to the path `target`. A directory comes with all
    /// that is in it and `wanted`; where one is already, they become one.
    pub fn copy(
        &mut self,
        tree: &Tree,
        source: &[u8],
        target: &[u8],
        wanted: Wanted<'_>,
    ) -> Result<(), PackFault> {
        // An entry's directory, its name, its path below `source`, its depth, and whether `over` has its directory.
        // Entries are opened in their turn: a directory may have more of them than a process has descriptors.
        let mut waiting = vec![(Rc::new(tree.mark(source, false)?), Vec::new(), Vec::new(), 0, true)];
        while let Some((parent, name, below, depth, may_collide)) = waiting.pop() {
            let failed = |fault| FilesError::system("read", &below, fault);
            // The first entry has no name: it is `parent` itself.
            let stat = statat(&parent, &name[..], AtFlags::SYMLINK_NOFOLLOW | AtFlags::EMPTY_PATH)
                .map_err(failed)?;
            let path = join(target, &below);
            let is_directory = FileType::from_raw_mode(stat.st_mode) == FileType::Directory;
            let exists = may_collide && self.check_place(&path, is_directory)?;
            if depth > 0 && FileType::from_raw_mode(stat.st_mode).is_file() {
                // Nothing writes to a tree, so the name still is that of a regular file.
                self.packer.file(
                    || openat(&parent, &name[..], READ | OFlags::NOFOLLOW, Mode::empty()),
                    &stat,
                    &path,
                )?;
                continue;
            }
            let marked =
                if depth == 0 { parent } else { Rc::new(child(parent.as_fd(), &name).map_err(failed)?) };
            // Only what is in a directory is copied: its target is the one that was there, or a new one.
            if is_directory && below.is_empty() {
                let (uid, gid) = self.packer.change.owner.unwrap_or_default();
                self.directory(&path, uid, gid, 0o755)?;
            } else if !is_directory || self.made.insert(path.clone()) {
                self.packer.one(marked.as_fd(), &stat, &path)?;
            }
            if !is_directory {
                continue;
            }
            if depth >= DEPTH {
                let reason = format!("directories are nested more than {DEPTH} deep");
                return Err(FilesError::refused(&path, reason).into());
            }
            // The last one is taken first.
            for name in tree.names(&join(source, &below))?.into_iter().rev() {
                let inside = join(&below, &name);
                if wanted(&inside) {
                    waiting.push((Rc::clone(&marked), name, inside, depth + 1, exists));
                }
            }
        }
        Ok(())
    }

    /// A directory takes no file's place, nor the other way round. Answers whether the path exists below.
    fn check_place(&self, path: &[u8], is_directory: bool) -> Result<bool, FilesError> {
        let Some(over) = &self.over else { return Ok(false) };
        match over.look(path, false)? {
            Some(found) if (found.info.kind == FileKind::Directory) != is_directory => {
                let reason = match is_directory {
                    true => "cannot copy to non-directory: a file of the image has this name",
                    false => "cannot overwrite directory with non-directory",
                };
                Err(FilesError::refused(path, reason))
            }
            found => Ok(found.is_some()),
        }
    }

    /// Ends the layer.
    pub fn finish(self) -> Result<(), PackFault> {
        Ok(self.packer.finish().map(drop)?)
    }
}

/// Joins two relative paths, either of which may be empty.
#[must_use]
pub fn join(first: &[u8], last: &[u8]) -> Vec<u8> {
    match (first, last) {
        (only, b"") | (b"", only) => only.to_vec(),
        _ => [first, b"/", last].concat(),
    }
}

/// What is under the path `source` of a tree as an archive, in which it is called `target`. `None` says that it broke off.
pub fn archive(
    tree: Tree,
    source: Vec<u8>,
    target: Vec<u8>,
    wanted: impl Fn(&[u8]) -> bool + Send + 'static,
) -> mpsc::Receiver<Option<Bytes>> {
    struct Pieces(mpsc::Sender<Option<Bytes>>);
    impl Write for Pieces {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let piece = Some(Bytes::copy_from_slice(bytes));
            self.0.blocking_send(piece).map_err(|_| io::ErrorKind::BrokenPipe)?;
            Ok(bytes.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let (sender, pieces) = mpsc::channel(PIECES);
    tokio::task::spawn_blocking(move || {
        let mut sink = BufWriter::with_capacity(PIECE, Pieces(sender.clone()));
        let mut writer = LayerWriter::new(&mut sink, None, Change::default(), 0);
        let written = writer.copy(&tree, &source, &target, &wanted).and_then(|()| writer.finish());
        let written = written
            .map_err(|fault| fault.to_string())
            .and_then(|_| sink.flush().map_err(|fault| fault.to_string()));
        if let Err(reason) = written {
            tracing::warn!(reason, "an archive was cut short");
            // Nobody may be reading any more.
            let _ = sender.blocking_send(None);
        }
    });
    pieces
}

/// Why a layer is not written.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct PackFault(#[from] PackError);

impl From<FilesError> for PackFault {
    fn from(fault: FilesError) -> Self {
        Self(fault.into())
    }
}

impl From<std::io::Error> for PackFault {
    fn from(fault: std::io::Error) -> Self {
        Self(fault.into())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;
    use crate::image::{ArchiveReader, Limits};

    fn written(write: impl FnOnce(&mut LayerWriter<'_>), over: Option<Tree>, change: Change) -> Vec<String> {
        let mut bytes = Vec::new();
        let mut writer = LayerWriter::new(&mut bytes, over, change, 77);
        write(&mut writer);
        writer.finish().unwrap();
        let mut reader = ArchiveReader::new(bytes.as_slice(), &Limits::default());
        let mut entries = Vec::new();
        while let Some(entry) = reader.next_entry().unwrap() {
            let path = String::from_utf8(entry.path).unwrap();
            entries.push(format!("{path} {:o} {}:{}", entry.mode, entry.uid, entry.gid));
        }
        entries
    }

    #[test]
    fn directories_that_are_there_stay_as_they_are_and_others_are_new() {
        let source = tempfile::tempdir().unwrap();
        let over = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(source.path().join("a/b")).unwrap();
        std::fs::write(source.path().join("a/b/file"), "x").unwrap();
        std::fs::write(source.path().join("a/left"), "x").unwrap();
        symlink("b/file", source.path().join("a/link")).unwrap();
        std::fs::create_dir(over.path().join("tmp")).unwrap();
        std::fs::set_permissions(over.path().join("tmp"), PermissionsExt::from_mode(0o1777)).unwrap();
        let trees = [&source, &over].map(|folder| Tree::open(folder.path()).unwrap());
        let [source, over] = trees;
        let copy = |writer: &mut LayerWriter<'_>| {
            writer.directory(b"tmp/new", 3, 4, 0o755).unwrap();
            writer.copy(&source, b"a", b"tmp/new/a", &|path| path != b"left").unwrap();
        };
        let change = Change { owner: Some((5, 6)), ..Change::default() };
        let found = written(copy, Some(over.clone()), change.clone());
        let expected = [
            "tmp/ 1777 0:0",
            "tmp/new/ 755 3:4",
            "tmp/new/a/ 755 5:6",
            "tmp/new/a/b/ 755 5:6",
            "tmp/new/a/b/file 644 5:6",
            "tmp/new/a/link 777 5:6",
        ];
        assert_eq!(found, expected);
        let into = |writer: &mut LayerWriter<'_>| writer.copy(&source, b"a/b", b"tmp", &|_| true).unwrap();
        assert_eq!(written(into, Some(over.clone()), change), ["tmp/ 1777 0:0", "tmp/file 644 5:6"]);
        let mut bytes = Vec::new();
        let mut writer = LayerWriter::new(&mut bytes, Some(over), Change::default(), 0);
        assert!(
            writer.copy(&source, b"a/left", b"tmp", &|_| true).unwrap_err().to_string().contains("directory")
        );
    }
}
