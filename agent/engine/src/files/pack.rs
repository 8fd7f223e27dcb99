//! From a tree to an archive. The tree may change while it is walked, so each thing is marked by a descriptor first
//! and everything is asked of that descriptor; only regular files are ever opened. Memory is bounded: a directory is
//! read piece by piece, a file copied through one buffer, and only names of files with several links are remembered.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use pax::{Entry, EntryType, Writer};
use rustix::fs::{
    Dir, FileType, Mode, OFlags, Stat, Timespec, flistxattr, fstat, getxattr, listxattr, major, minor, openat,
};
use rustix::io::Errno;
use safe_text::printable_path;

use super::root::{child, is_unreal, link_text, place, reopen};
use super::{Copied, FilesError};
use crate::image::attribute;
use crate::snapshot::IdRange;

/// Bytes of remembered names of files with several links; beyond it such files are written once per name.
const REMEMBERED: usize = 32 << 20;

/// Directories inside each other. Each is a descriptor that is open meanwhile.
const DEPTH: usize = 900;

/// The longest extended attribute, and list of them; the kernel's own limit.
const MAX_XATTR: usize = 65_536;

/// What the kernel says instead of an id that has no place in a namespace.
const OVERFLOW: u32 = 65_534;

/// How owners are written.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Owners {
    /// As this process sees them.
    AsSeen,
    /// Of the container whose ids begin there on the host.
    Of(IdRange),
}

impl Owners {
    fn id(self, id: u32) -> u32 {
        match self {
            Owners::AsSeen => id,
            Owners::Of(range) => range.inside(id).unwrap_or(OVERFLOW),
        }
    }
}

/// A failure to write an archive.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PackError {
    /// Something in the tree.
    #[error(transparent)]
    Files(#[from] FilesError),
    /// Whoever takes the archive.
    #[error("the archive cannot be written: {0}")]
    Sink(#[from] io::Error),
}

/// What becomes of a thing on its way into an archive; `Default` leaves it as it is.
#[derive(Debug, Clone, Default)]
pub struct Change {
    /// Owner and group of everything.
    pub owner: Option<(u32, u32)>,
    /// Permissions: the bits to set, of what they were and whether it is a directory.
    pub mode: Option<fn(&str, u32, bool) -> u32>,
    /// What that function is told.
    pub mode_text: String,
    /// Seconds since 1970: what is younger gets this time.
    pub latest: Option<i64>,
    /// Seconds since 1970: everything gets this time.
    pub time: Option<i64>,
}

impl Change {
    fn apply(&self, entry: &mut Entry<'_>) {
        if let Some((uid, gid)) = self.owner {
            (entry.uid, entry.gid) = (uid, gid);
        }
        let kind = FileType::from_raw_mode(entry.mode);
        if let Some(change) = self.mode.filter(|_| kind != FileType::Symlink) {
            let bits = change(&self.mode_text, entry.mode & 0o7777, kind == FileType::Directory);
            entry.mode = entry.mode & !0o7777 | bits & 0o7777;
        }
        if let Some(latest) = self.latest.filter(|latest| entry.mtime.tv_sec >= *latest) {
            entry.mtime = Timespec { tv_sec: latest, tv_nsec: 0 };
        }
        if let Some(time) = self.time {
            entry.mtime = Timespec { tv_sec: time, tv_nsec: 0 };
        }
    }
}

/// Writes things and trees into one archive.
#[derive(Debug)]
pub(crate) struct Packer<W: Write> {
    writer: Writer<W>,
    pub(crate) owners: Owners,
    pub(crate) change: Change,
    links: HashMap<(u64, u64), Vec<u8>>,
    remembered: usize,
    pub(crate) copied: Copied,
}

/// A directory whose entries are being written.
struct Level {
    /// What its entries' names begin with.
    prefix: Vec<u8>,
    fd: OwnedFd,
    entries: Dir,
    device: u64,
}

impl<W: Write> Packer<W> {
    pub(crate) fn new(sink: W, owners: Owners) -> Self {
        let writer = Writer::new(sink);
        let links = HashMap::new();
        let change = Change::default();
        let copied = Copied::default();
        Packer { writer, owners, change, links, remembered: 0, copied }
    }

    /// For a reader that knows no sparse files: all holes are written as zeros.
    pub(crate) fn without_holes(self) -> Self {
        Packer { writer: self.writer.without_sparse_entries(), ..self }
    }

    /// Ends the archive.
    pub(crate) fn finish(self) -> io::Result<(W, Copied)> {
        Ok((self.writer.finish()?, self.copied))
    }

    /// Writes what `marked` marks as `name`, and all below it. The empty name stands for the archive's own root, which
    /// has no entry.
    pub(crate) fn tree(&mut self, marked: &OwnedFd, name: &[u8]) -> Result<(), PackError> {
        let failed = |fault| FilesError::system("read", name, fault);
        let stat = fstat(marked).map_err(failed)?;
        let is_directory = FileType::from_raw_mode(stat.st_mode) == FileType::Directory;
        if !name.is_empty() {
            self.one(marked.as_fd(), &stat, name)?;
        }
        if !is_directory {
            return Ok(());
        }
        let prefix = if name.is_empty() { Vec::new() } else { [name, b"/"].concat() };
        let mut levels = vec![level(marked.as_fd(), prefix, stat.st_dev).map_err(failed)?];
        while let Some(top) = levels.last_mut() {
            let Some(entry) = top.entries.read() else {
                levels.pop();
                continue;
            };
            let failed = |fault| FilesError::system("list", &top.prefix, fault);
            let entry = entry.map_err(failed)?;
            let file_name = entry.file_name().to_bytes();
            if file_name == b"." || file_name == b".." {
                continue;
            }
            let path = [&top.prefix[..], file_name].concat();
            let (fd, stat) = match mark(top.fd.as_fd(), file_name) {
                Ok(found) => found,
                // Gone since it was listed.
                Err(Errno::NOENT) => continue,
                Err(fault) => return Err(FilesError::system("read", &path, fault).into()),
            };
            let device = top.device;
            self.one(fd.as_fd(), &stat, &path)?;
            if FileType::from_raw_mode(stat.st_mode) == FileType::Directory
                && self.is_wanted(fd.as_fd(), &stat, device, &path)
            {
                if levels.len() >= DEPTH {
                    let reason = format!("directories are nested more than {DEPTH} deep");
                    return Err(FilesError::refused(&path, reason).into());
                }
                let prefix = [&path[..], b"/"].concat();
                let failed = |fault| FilesError::system("list", &path, fault);
                levels.push(level(fd.as_fd(), prefix, stat.st_dev).map_err(failed)?);
            }
        }
        Ok(())
    }

    /// Whether what is in a directory is copied: not where another file system begins that has no files.
    fn is_wanted(&mut self, fd: BorrowedFd<'_>, stat: &Stat, device: u64, path: &[u8]) -> bool {
        if stat.st_dev == device {
            return true;
        }
        match is_unreal(fd) {
            Ok(Some(kind)) => {
                self.copied
                    .note(format!("skipped {}: it is {kind}, a virtual filesystem", printable_path(path)));
                false
            }
            _ => true,
        }
    }

    /// Writes one thing, not what is in it.
    pub(crate) fn one(&mut self, fd: BorrowedFd<'_>, stat: &Stat, path: &[u8]) -> Result<(), PackError> {
        let kind = FileType::from_raw_mode(stat.st_mode);
        let failed = |fault| FilesError::system("read", path, fault);
        if kind == FileType::RegularFile {
            return self.file(|| reopen(fd), stat, path);
        }
        let mut entry = self.entry(stat, path);
        let xattrs =
            if kind == FileType::Directory { xattrs(fd, self.owners).map_err(failed)? } else { Vec::new() };
        entry.xattrs = &xattrs;
        match kind {
            FileType::Directory => {
                let path = [path, b"/"].concat();
                self.writer.entry(EntryType::Directory, &Entry { path: &path, ..entry }, io::empty())?;
            }
            FileType::Symlink => {
                let text = link_text(fd).map_err(failed)?;
                self.writer.entry(EntryType::Symlink, &Entry { link: &text, ..entry }, io::empty())?;
            }
            FileType::Fifo => drop(self.writer.entry(EntryType::Fifo, &entry, io::empty())?),
            FileType::CharacterDevice | FileType::BlockDevice => {
                let letter = if kind == FileType::BlockDevice { EntryType::Block } else { EntryType::Char };
                entry.device = (major(stat.st_rdev), minor(stat.st_rdev));
                self.writer.entry(letter, &entry, io::empty())?;
            }
            // A socket is its listener's, and nothing without it.
            _ => return Ok(()),
        }
        self.copied.entries += 1;
        Ok(())
    }

    fn entry<'a>(&self, stat: &Stat, path: &'a [u8]) -> Entry<'a> {
        let mut entry = Entry {
            path,
            mode: stat.st_mode,
            uid: self.owners.id(stat.st_uid),
            gid: self.owners.id(stat.st_gid),
            mtime: Timespec {
                tv_sec: stat.st_mtime,
                tv_nsec: i64::try_from(stat.st_mtime_nsec).unwrap_or(0),
            },
            ..Entry::default()
        };
        self.change.apply(&mut entry);
        entry
    }

    /// Writes a regular file, which `open` opens for reading.
    pub(crate) fn file(
        &mut self,
        open: impl FnOnce() -> rustix::io::Result<OwnedFd>,
        stat: &Stat,
        path: &[u8],
    ) -> Result<(), PackError> {
        let mut entry = self.entry(stat, path);
        if stat.st_nlink > 1 {
            let key = (stat.st_dev, stat.st_ino);
            if let Some(first) = self.links.get(&key) {
                let entry = Entry { link: first, ..entry };
                self.writer.entry(EntryType::Link, &entry, io::empty())?;
                self.copied.entries += 1;
                return Ok(());
            }
            if self.remembered < REMEMBERED {
                self.remembered += entry.path.len() + 64;
                self.links.insert(key, entry.path.to_vec());
            }
        }
        let file = File::from(open().map_err(|fault| FilesError::system("open", path, fault))?);
        // Most files have none, which the descriptor tells faster than its name in /proc. Any name overflows one byte.
        let xattrs = match flistxattr(&file, &mut [0_u8; 1]) {
            Ok(0) => Vec::new(),
            _ => {
                xattrs(file.as_fd(), self.owners).map_err(|fault| FilesError::system("read", path, fault))?
            }
        };
        entry.xattrs = &xattrs;
        entry.size = u64::try_from(stat.st_size).unwrap_or(0);
        let is_whole = self.writer.file(&entry, &file, u64::try_from(stat.st_blocks).unwrap_or(0))?;
        if !is_whole {
            self.copied.note(format!("{} became shorter while it was copied", printable_path(entry.path)));
        }
        self.copied.entries += 1;
        self.copied.bytes += entry.size;
        Ok(())
    }

    /// Writes a directory that is no copy of another one.
    pub(crate) fn directory(
        &mut self,
        path: &[u8],
        mode: u32,
        uid: u32,
        gid: u32,
        mtime: Timespec,
    ) -> io::Result<()> {
        let path = [path, b"/"].concat();
        let mut entry = Entry { path: &path, mode, uid, gid, mtime, ..Entry::default() };
        entry.mtime = self.change.time.map_or(mtime, |time| Timespec { tv_sec: time, tv_nsec: 0 });
        self.writer.entry(EntryType::Directory, &entry, io::empty())?;
        self.copied.entries += 1;
        Ok(())
    }

    /// Writes a file of these bytes.
    pub(crate) fn text(&mut self, path: &[u8], mode: u32, mtime: Timespec, content: &[u8]) -> io::Result<()> {
        let size = content.len() as u64;
        let mut entry = Entry { path, mode: 0o100_000 | mode, mtime, size, ..Entry::default() };
        self.change.apply(&mut entry);
        self.writer.entry(EntryType::Regular, &entry, content)?;
        self.copied.entries += 1;
        self.copied.bytes += size;
        Ok(())
    }

    /// Writes a symbolic link.
    pub(crate) fn symlink(&mut self, path: &[u8], link: &[u8], mtime: Timespec) -> io::Result<()> {
        let mut entry = Entry { path, link, mode: 0o120_777, mtime, ..Entry::default() };
        self.change.apply(&mut entry);
        self.writer.entry(EntryType::Symlink, &entry, io::empty()).map(drop)
    }

    /// Writes an empty file that means something by its name.
    pub(crate) fn marker(&mut self, path: &[u8]) -> Result<(), PackError> {
        self.writer.entry(
            EntryType::Regular,
            &Entry { path, mode: 0o600, ..Entry::default() },
            io::empty(),
        )?;
        Ok(())
    }
}

fn mark(directory: BorrowedFd<'_>, name: &[u8]) -> rustix::io::Result<(OwnedFd, Stat)> {
    let fd = child(directory, name)?;
    let stat = fstat(&fd)?;
    Ok((fd, stat))
}

fn level(marked: BorrowedFd<'_>, prefix: Vec<u8>, device: u64) -> rustix::io::Result<Level> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let fd = openat(marked, ".", flags, Mode::empty())?;
    let entries = Dir::read_from(&fd)?;
    Ok(Level { prefix, fd, entries, device })
}

/// Extended attributes that are a file's own.
fn xattrs(marked: BorrowedFd<'_>, owners: Owners) -> rustix::io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    // A descriptor that only marks takes no such questions; its name in /proc does.
    let place = place(marked);
    let mut names = [0_u8; 4096];
    let mut many = Vec::new();
    let names: &[u8] = match listxattr(place.as_str(), &mut names) {
        Ok(length) => names.get(..length).unwrap_or_default(),
        Err(Errno::RANGE) => {
            many.resize(MAX_XATTR, 0);
            let length = listxattr(place.as_str(), &mut many)?;
            many.get(..length).unwrap_or_default()
        }
        Err(Errno::NOTSUP) => return Ok(Vec::new()),
        Err(fault) => return Err(fault),
    };
    let mut found = Vec::new();
    for name in names.split(|byte| *byte == 0).filter(|name| attribute::is_kept(name)) {
        let mut value = vec![0; MAX_XATTR];
        match getxattr(place.as_str(), name, &mut value) {
            Ok(length) => value.truncate(length),
            Err(Errno::NODATA | Errno::NOTSUP) => continue,
            Err(fault) => return Err(fault),
        }
        if name == attribute::CAPABILITY {
            value = attribute::plain_capability(&value);
        } else if attribute::is_acl(name) {
            value = attribute::renumbered_acl(&value, |id| owners.id(id));
        }
        found.push((name.to_vec(), value));
    }
    Ok(found)
}

#[cfg(test)]
mod tests;
