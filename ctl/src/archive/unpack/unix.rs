//! Creates the entries of an archive on Linux and macOS. Each parent is opened below the one before, without following
//! a link, and what is created is created anew under one plain name.

use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

use rustix::fs::{
    AtFlags, CWD, FileType, Gid, Mode, OFlags, RawMode, Timespec, Timestamps, Uid, XattrFlags, chownat,
    fchmod, fchown, fsetxattr, futimens, linkat, mkdirat, openat, statat, symlinkat, unlinkat, utimensat,
};
use rustix::io::Errno;
use safe_text::printable_path;
use tar::{Entry, EntryType};

use super::{Keep, LINKED_PARENT, Unpacker, modified, split, write_content};
use crate::archive::Whole;

const DIRECTORY: OFlags =
    OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// The directory that is unpacked into.
pub(super) type Base = OwnedFd;

pub(super) fn open_base(directory: &Path) -> io::Result<Base> {
    Ok(openat(CWD, directory, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?)
}

impl Unpacker {
    /// A directory below the base; no link on the way is followed.
    fn open(&self, path: &[u8]) -> io::Result<OwnedFd> {
        let mut names = path.split(|byte| *byte == b'/').filter(|name| !name.is_empty());
        names.try_fold(self.base.try_clone()?, |parent, name| {
            openat(&parent, name, DIRECTORY, Mode::empty()).map_err(|fault| {
                let found = statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW);
                let is_link =
                    found.is_ok_and(|found| FileType::from_raw_mode(found.st_mode) == FileType::Symlink);
                if is_link { io::Error::other(LINKED_PARENT) } else { fault.into() }
            })
        })
    }

    pub(super) fn exists(&self, path: &[u8]) -> bool {
        let (parent, last) = split(path);
        self.open(parent).is_ok_and(|parent| statat(parent, last, AtFlags::SYMLINK_NOFOLLOW).is_ok())
    }

    pub(super) fn set_directory_time(&self, path: &[u8], time: Timespec) -> io::Result<()> {
        Ok(futimens(self.open(path)?, &Timestamps { last_access: time, last_modification: time })?)
    }

    pub(super) fn entry(
        &mut self,
        path: &[u8],
        entry: &mut Entry<'_, impl Read>,
        real_size: Option<u64>,
    ) -> io::Result<()> {
        let (parent, last) = split(path);
        let parent = self.open(parent)?;
        let parent = parent.as_fd();
        let time = modified(entry)?;
        let times = Timestamps { last_access: time, last_modification: time };
        match entry.header().entry_type() {
            EntryType::Directory => return self.directory(parent, path, last, entry, &times),
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                return self.file(parent, last, entry, &times, real_size);
            }
            EntryType::Symlink => {
                let text = entry.link_name_bytes().unwrap_or_default().into_owned();
                replace(parent, last, || symlinkat(text.as_slice(), parent, last))?;
            }
            EntryType::Link => {
                let target = self.renamed(&entry.link_name_bytes().unwrap_or_default())?;
                let (above, name) = split(&target);
                let above = self.open(above)?;
                replace(parent, last, || linkat(&above, name, parent, last, AtFlags::empty()))?;
                return Ok(());
            }
            #[cfg(target_os = "linux")]
            EntryType::Fifo => {
                let mode = mode(entry, 0o777)?;
                replace(parent, last, || rustix::fs::mknodat(parent, last, FileType::Fifo, mode, 0))?;
            }
            other => {
                self.skip(path, other);
                return Ok(());
            }
        }
        if let Some((uid, gid)) = self.owner(entry)? {
            chownat(parent, last, Some(uid), Some(gid), AtFlags::SYMLINK_NOFOLLOW)?;
        }
        Ok(utimensat(parent, last, &times, AtFlags::SYMLINK_NOFOLLOW)?)
    }

    fn directory(
        &mut self,
        parent: BorrowedFd<'_>,
        path: &[u8],
        last: &[u8],
        entry: &mut Entry<'_, impl Read>,
        times: &Timestamps,
    ) -> io::Result<()> {
        match mkdirat(parent, last, Mode::from_raw_mode(0o700)) {
            Ok(()) => {}
            Err(Errno::EXIST) => {
                let stat = statat(parent, last, AtFlags::SYMLINK_NOFOLLOW)?;
                if FileType::from_raw_mode(stat.st_mode) == FileType::Directory {
                    return Ok(());
                }
                return Err(io::Error::other("cannot overwrite a non-directory with a directory"));
            }
            Err(fault) => return Err(fault.into()),
        }
        let made = openat(parent, last, DIRECTORY, Mode::empty())?;
        self.finish(made.as_fd(), entry)?;
        if self.times.len() < 100_000 {
            self.times.push((path.to_vec(), times.last_modification));
        }
        Ok(())
    }

    fn file(
        &mut self,
        parent: BorrowedFd<'_>,
        last: &[u8],
        entry: &mut Entry<'_, impl Read>,
        times: &Timestamps,
        real_size: Option<u64>,
    ) -> io::Result<()> {
        let whole = Whole::begin(parent, last, Mode::from_raw_mode(0o600))?;
        let file = whole.file();
        write_content(file, entry, real_size)?;
        self.finish(file.as_fd(), entry)?;
        futimens(file, times)?;
        whole.finish()
    }

    fn owner(&self, entry: &Entry<'_, impl Read>) -> io::Result<Option<(Uid, Gid)>> {
        if self.keep != Keep::Owners {
            return Ok(None);
        }
        let id = |id: u64| u32::try_from(id).map_err(io::Error::other);
        Ok(Some((Uid::from_raw(id(entry.header().uid()?)?), Gid::from_raw(id(entry.header().gid()?)?))))
    }

    /// Owner, mode and attributes of what was just made and is open.
    fn finish(&mut self, fd: BorrowedFd<'_>, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        if let Some((uid, gid)) = self.owner(entry)? {
            fchown(fd, Some(uid), Some(gid))?;
        }
        // A setuid program of the container's root must not become one of this user's.
        let bits = if self.keep == Keep::Owners { 0o7777 } else { 0o1777 };
        fchmod(fd, mode(entry, bits)?)?;
        let keep = self.keep;
        for record in entry.pax_extensions()?.into_iter().flatten() {
            let record = record?;
            let Some(name) = record.key_bytes().strip_prefix(b"SCHILY.xattr.") else { continue };
            let is_own = name == b"security.capability" || name.starts_with(b"system.posix_acl_");
            let is_kept = name.starts_with(b"user.") || (keep == Keep::Owners && is_own);
            if is_kept && fsetxattr(fd, name, record.value_bytes(), XattrFlags::empty()).is_err() {
                self.copied.note(format!(
                    "the extended attribute {} could not be set on some files",
                    printable_path(name)
                ));
            }
        }
        Ok(())
    }
}

/// These bits of an entry's mode.
fn mode(entry: &Entry<'_, impl Read>, bits: u32) -> io::Result<Mode> {
    // It has 16 bits on macOS.
    let raw = RawMode::try_from(u64::from(entry.header().mode()? & bits));
    raw.map(Mode::from_raw_mode).map_err(io::Error::other)
}

/// Makes something under a name; what is there and no directory goes first.
fn replace<T>(
    parent: BorrowedFd<'_>,
    name: &[u8],
    make: impl Fn() -> rustix::io::Result<T>,
) -> io::Result<T> {
    match make() {
        Err(Errno::EXIST) => {}
        outcome => return Ok(outcome?),
    }
    match unlinkat(parent, name, AtFlags::empty()) {
        Err(Errno::ISDIR) => {
            let reason = "cannot overwrite a directory with a non-directory";
            return Err(io::Error::other(reason));
        }
        outcome => outcome?,
    }
    Ok(make()?)
}
