//! Which files a log has now, while the keeper may be renaming them. A file is known by its inode as long as it is
//! held open.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use agent_runtime::log::Layout;

use super::cursor::Cursor;
use super::identity::Identity;
use super::packed::Packed;

/// Limit on the attempts at a listing that no second rotation disturbs.
const MAX_SCANS: u32 = 1_000;

/// Changes whenever a log is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    inode: u64,
    length: u64,
    written_ns: i64,
}

/// Where a log is.
#[derive(Debug)]
pub(super) struct Files {
    dir: PathBuf,
    /// What `dir` is renamed to when the log is archived.
    archived: Option<PathBuf>,
    id: String,
    /// What is written now, and what may be left from before there was a choice. The newest first.
    layouts: [Layout; 2],
}

impl Files {
    /// The log of the container `id`, whose state is in `dir`.
    pub(super) fn new(dir: PathBuf, id: String, layout: Layout) -> Files {
        Files { dir, archived: None, id, layouts: [layout, Layout::Old] }
    }

    /// The same log, whose directory may be renamed to `archived` at any time.
    pub(super) fn moving_to(self, archived: PathBuf) -> Files {
        Files { archived: Some(archived), ..self }
    }

    /// Of the file that is being written, if there is one.
    pub(super) fn stamp(&self) -> Option<Stamp> {
        let found = self.path(self.layouts[0], 0).metadata().ok()?;
        Some(Stamp { inode: found.ino(), length: found.len(), written_ns: found.mtime_nsec() })
    }

    /// Opens a file by its name in the log's directory, wherever that is now.
    fn find<T>(&self, name: &str, open: impl Fn(PathBuf) -> io::Result<T>) -> io::Result<T> {
        match (open(self.dir.join(name)), &self.archived) {
            (Err(error), Some(archived)) if error.kind() == io::ErrorKind::NotFound => {
                open(archived.join(name))
            }
            (result, _) => result,
        }
    }

    /// A directory for temporary files that stays where it is.
    fn scratch_dir(&self) -> &Path {
        self.dir.parent().filter(|_| self.archived.is_some()).unwrap_or(&self.dir)
    }

    /// All of them, opened, oldest first.
    pub(super) fn open(&self) -> io::Result<Vec<Cursor>> {
        let mut files = Vec::new();
        for layout in self.layouts {
            files.extend(list(|number| self.cursor(layout, number))?);
        }
        files.reverse();
        Ok(files)
    }

    /// The file of this number, which may have been compressed.
    fn cursor(&self, layout: Layout, number: u32) -> io::Result<Option<Cursor>> {
        let found = |error: io::Error| match error.kind() {
            io::ErrorKind::NotFound => Ok(None),
            _ => Err(error),
        };
        match self.find(&layout.file(&self.id, number), File::open) {
            Ok(file) => return Cursor::new(file, layout).map(Some),
            Err(error) => found(error)?,
        };
        // Compressed since just now, it is here before the other is gone.
        match self.find(&layout.compressed(&self.id, number), |path| Packed::open(self.scratch_dir(), &path))
        {
            Ok(packed) => Cursor::packed(packed, layout).map(Some),
            Err(error) => found(error),
        }
    }

    /// Whether this file is the one that is written or, while there is none, the one that was rotated last.
    pub(super) fn is_newest(&self, file: &Cursor) -> io::Result<bool> {
        for layout in self.layouts {
            match self.find(&layout.file(&self.id, 0), File::open) {
                Ok(found) => return Ok(Identity::of(&found, None)?.is(file.identity())),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(self.open()?.last().is_none_or(|newest| newest.identity().is(file.identity())))
    }

    fn path(&self, layout: Layout, number: u32) -> PathBuf {
        self.dir.join(layout.file(&self.id, number))
    }
}

/// The files of one layout, newest first. Two rotations during a scan could put them out of order or end it early, so
/// it is repeated when the newest file has changed.
fn list(mut open: impl FnMut(u32) -> io::Result<Option<Cursor>>) -> io::Result<Vec<Cursor>> {
    for _ in 0..MAX_SCANS {
        let files = scan(&mut open)?;
        let newest = match open(0)? {
            Some(file) => Some(file),
            None => open(1)?,
        };
        match (files.first(), &newest) {
            (Some(before), Some(now)) if before.identity().is(now.identity()) => return Ok(files),
            (None, None) => return Ok(files),
            _ => {}
        }
    }
    Err(io::Error::other("the log rotates faster than its files can be listed; raise its max-size"))
}

/// Opens the files from the newest on. One rotation meanwhile shows a file twice in a row, or leaves one number
/// unused; after two unused numbers there are no more files.
fn scan(mut open: impl FnMut(u32) -> io::Result<Option<Cursor>>) -> io::Result<Vec<Cursor>> {
    let mut files: Vec<Cursor> = Vec::new();
    let mut missing = 0;
    for number in 0_u32.. {
        match open(number)? {
            Some(cursor) => {
                if files.last().is_none_or(|newer| !newer.identity().is(cursor.identity())) {
                    files.push(cursor);
                }
                missing = 0;
            }
            None => missing += 1,
        }
        if missing == 2 {
            break;
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Rotates a log one step at a time. Each new file is a byte longer, so its length gives its age.
    struct Keeper<'a> {
        files: &'a Files,
        created: usize,
        /// The number to rename next; with none, the next step creates a file.
        next: Option<u32>,
    }

    impl Keeper<'_> {
        const KEPT: u32 = 5;
        const STEPS_PER_ROTATION: u32 = Self::KEPT + 1;

        fn step(&mut self) {
            let path = |number| self.files.path(Layout::Json, number);
            if let Some(number) = self.next {
                if path(number).exists() {
                    fs::rename(path(number), path(number + 1)).unwrap();
                }
                self.next = number.checked_sub(1);
            } else {
                self.created += 1;
                fs::write(path(0), "x".repeat(self.created)).unwrap();
                self.next = Some(Self::KEPT - 1);
            }
        }
    }

    #[test]
    fn a_listing_is_whole_and_in_order_wherever_rotations_interrupt_it() {
        let dir = tempfile::tempdir().unwrap();
        let files = Files::new(dir.path().to_owned(), "abc".to_owned(), Layout::Json);
        let mut keeper = Keeper { files: &files, created: 0, next: None };
        (0..10 * Keeper::STEPS_PER_ROTATION).for_each(|_| keeper.step());
        for pause in 0..10 {
            for steps in 1..=3 * Keeper::STEPS_PER_ROTATION {
                let mut opened = 0;
                let listing = list(|number| {
                    // The reader is held up twice in a row.
                    if opened == pause || opened == pause + 1 {
                        (0..steps).for_each(|_| keeper.step());
                    }
                    opened += 1;
                    files.cursor(Layout::Json, number)
                });
                let lengths: Vec<u64> = listing.unwrap().iter().map(|file| file.length().unwrap()).collect();
                let is_in_order = lengths.windows(2).all(|pair| pair[0] == pair[1] + 1);
                assert!(is_in_order && lengths.len() >= 5, "{steps} steps at {pause}: {lengths:?}");
                keeper.step();
            }
        }
    }
}
