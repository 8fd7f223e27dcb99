//! Lists, compares and moves the entries of a volume that containers may be writing to. No link is ever followed, and a
//! file is deleted only after it was taken out of the volume and found unchanged.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{
    AtFlags, Dir, FileType, Gid, Mode, OFlags, RenameFlags, ResolveFlags, Stat, Timespec, Timestamps, Uid,
    renameat_with,
};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// What a container's change to the tree makes a system call answer.
const CHANGED: [Errno; 6] =
    [Errno::NOENT, Errno::EXIST, Errno::NOTEMPTY, Errno::NOTDIR, Errno::LOOP, Errno::XDEV];

/// A file, directory or link. Sorted by path, so a directory comes before its content.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Entry {
    /// Relative to the volume; empty for its root.
    path: Vec<u8>,
    /// Type and permissions.
    mode: u32,
    uid: u32,
    gid: u32,
    /// 0 for a directory.
    pub(super) size: u64,
    /// Of a file's content or a link's target, once it was read.
    pub(super) digest: String,
}

impl Entry {
    fn new(path: &Path, stat: &Stat) -> Self {
        let is_directory = FileType::from_raw_mode(stat.st_mode) == FileType::Directory;
        Self {
            path: path.as_os_str().as_bytes().to_vec(),
            mode: stat.st_mode,
            uid: stat.st_uid,
            gid: stat.st_gid,
            size: if is_directory { 0 } else { stat.st_size.unsigned_abs() },
            digest: String::new(),
        }
    }

    /// Stands for whatever has this path.
    pub(super) fn named(path: &Path) -> Self {
        Self { path: path.as_os_str().as_bytes().to_vec(), ..Self::default() }
    }

    /// What lies at `path` below `root` now. A path that leads through a file or link has something that equals no entry.
    pub(super) fn find(root: &File, path: &Path) -> io::Result<Option<Self>> {
        let file = match open(root, path, OFlags::PATH) {
            Err(Errno::NOENT) => return Ok(None),
            Err(errno) if CHANGED.contains(&errno) => return Ok(Some(Self::named(path))),
            file => file?,
        };
        let found = Self::new(path, &rustix::fs::fstat(&file)?);
        Ok(Some(Self { digest: digest(&file, found.size.min(super::MAX_BYTES))?, ..found }))
    }

    pub(super) fn is_file(&self) -> bool {
        FileType::from_raw_mode(self.mode) == FileType::RegularFile
    }

    /// Whether it is a file below `root` with a zero byte near its start, as git decides that.
    pub(super) fn is_binary(&self, root: &File) -> bool {
        let mut start = Vec::new();
        let file =
            self.is_file().then(|| open(root, self.path(), OFlags::RDONLY | OFlags::NONBLOCK).ok()).flatten();
        file.is_some_and(|file| File::from(file).take(8000).read_to_end(&mut start).is_ok())
            && start.contains(&0)
    }

    /// Whether both have the same content and permissions.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.digest == other.digest && self.mode == other.mode
    }

    /// Gives the file in `unpacked` the owner of the one that it replaces, and its permissions unless `sent` had those too: many
    /// images take over their folders at each start.
    pub(super) fn inherit(&self, unpacked: &File, replaced: &Self, sent: Option<&Self>) -> io::Result<()> {
        if self.is_file() && replaced.is_file() {
            let file = open(unpacked, self.path(), OFlags::RDONLY)?;
            let mode =
                if sent.is_some_and(|sent| sent.mode == replaced.mode) { self.mode } else { replaced.mode };
            rustix::fs::fchown(&file, Some(Uid::from_raw(replaced.uid)), Some(Gid::from_raw(replaced.gid)))?;
            rustix::fs::fchmod(&file, Mode::from_raw_mode(mode & 0o777))?;
        }
        Ok(())
    }

    /// Creates this directory in the volume, empty, unless something has its path.
    pub(super) fn create(&self, unpacked: &File, data: &File) -> io::Result<()> {
        unless_changed(|| {
            let (parent, name) = self.place(data)?;
            rustix::fs::mkdirat(parent, name, Mode::RWXU)?;
            self.move_in(unpacked, data, None)
        })
    }

    pub(super) fn path(&self) -> &Path {
        Path::new(OsStr::from_bytes(&self.path))
    }

    pub(super) fn is_root(&self) -> bool {
        self.path.is_empty()
    }

    pub(super) fn is_directory(&self) -> bool {
        FileType::from_raw_mode(self.mode) == FileType::Directory
    }

    /// Those of `entries` that have its path.
    pub(super) fn versions_in<'a>(
        &self,
        entries: &'a BTreeSet<Entry>,
    ) -> impl Iterator<Item = &'a Entry> + use<'a> {
        let path = self.path.clone();
        let first = Entry { path: path.clone(), ..Entry::default() };
        entries.range(first..).take_while(move |entry| entry.path == path)
    }

    pub(super) fn read_digest(&mut self, root: &File) -> io::Result<()> {
        self.digest = digest(&open(root, self.path(), OFlags::PATH)?, self.size)?;
        Ok(())
    }

    /// Whether this is what lies at `path` below `root`.
    fn is_at(&self, root: &File, path: &Path) -> io::Result<bool> {
        let file = open(root, path, OFlags::PATH)?;
        let found = Entry::new(self.path(), &rustix::fs::fstat(&file)?);
        Ok(*self == Entry { digest: digest(&file, self.size)?, ..found })
    }

    /// Its directory below `root`, and its name there.
    fn place(&self, root: &File) -> Result<(OwnedFd, &OsStr), Errno> {
        let parent = self.path().parent().ok_or(Errno::INVAL)?;
        Ok((
            open(root, parent, OFlags::PATH | OFlags::DIRECTORY)?,
            self.path().file_name().ok_or(Errno::INVAL)?,
        ))
    }

    /// Removes it from the volume, unless a container has just changed it.
    pub(super) fn remove(&self, data: &File, staging: &File) -> io::Result<()> {
        unless_changed(|| {
            let (parent, name) = self.place(data)?;
            if self.is_directory() {
                return Ok(rustix::fs::unlinkat(&parent, name, AtFlags::REMOVEDIR)?);
            }
            rustix::fs::renameat(&parent, name, staging, "removed")?;
            if !self.is_at(staging, Path::new("removed")).unwrap_or(false) {
                renameat_with(staging, "removed", &parent, name, RenameFlags::NOREPLACE)?;
            }
            Ok(())
        })
    }

    /// Moves it from `unpacked` into the volume, in the place of `replaced` and of nothing else. A new directory takes
    /// its content along.
    pub(super) fn move_in(&self, unpacked: &File, data: &File, replaced: Option<&Entry>) -> io::Result<()> {
        unless_changed(|| {
            if self.is_directory()
                && let Ok(directory) = open(data, self.path(), OFlags::RDONLY | OFlags::DIRECTORY)
            {
                rustix::fs::fchown(&directory, Some(Uid::from_raw(self.uid)), Some(Gid::from_raw(self.gid)))?;
                return Ok(rustix::fs::fchmod(&directory, Mode::from_raw_mode(self.mode & 0o7777))?);
            }
            let (from, name) = self.place(unpacked)?;
            let (to, _) = self.place(data)?;
            let Some(replaced) = replaced.filter(|replaced| !replaced.is_directory()) else {
                return Ok(renameat_with(&from, name, &to, name, RenameFlags::NOREPLACE)?);
            };
            renameat_with(&from, name, &to, name, RenameFlags::EXCHANGE)?;
            if !replaced.is_at(unpacked, self.path()).unwrap_or(false) {
                renameat_with(&from, name, &to, name, RenameFlags::EXCHANGE)?;
            }
            Ok(())
        })
    }
}

/// Shows `visit` every entry, without its digest, until it answers false. Answers false then, or if the tree changes.
pub(super) fn walk(root: &File, visit: &mut dyn FnMut(Entry) -> io::Result<bool>) -> io::Result<bool> {
    let mut walk = || {
        let top = Entry::new(Path::new(""), &rustix::fs::fstat(root)?);
        let mut directories = vec![top.path().to_owned()];
        if !visit(top)? {
            return Ok(false);
        }
        while let Some(path) = directories.pop() {
            let directory = open(root, &path, OFlags::RDONLY | OFlags::DIRECTORY)?;
            for name in Dir::read_from(&directory)? {
                let name = name?;
                let name = OsStr::from_bytes(name.file_name().to_bytes());
                if name == "." || name == ".." {
                    continue;
                }
                let stat = rustix::fs::statat(&directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
                let entry = Entry::new(&path.join(name), &stat);
                directories.extend(entry.is_directory().then(|| path.join(name)));
                if !visit(entry)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    };
    unless_changed(&mut walk)
}

/// All entries of an unpacked archive. They get the current time, because caches tell versions of a file by that.
pub(super) fn list(unpacked: &File) -> io::Result<BTreeSet<Entry>> {
    let now = Timespec { tv_sec: 0, tv_nsec: rustix::fs::UTIME_NOW };
    let now = Timestamps { last_access: now, last_modification: now };
    let mut entries = BTreeSet::new();
    let mut bytes = 0_u64;
    let is_complete = walk(unpacked, &mut |mut entry| {
        let kind = FileType::from_raw_mode(entry.mode);
        if !matches!(kind, FileType::RegularFile | FileType::Directory | FileType::Symlink) {
            let path = entry.path().display();
            return Err(io::Error::other(format!("{path} is not a file, directory or symbolic link")));
        }
        // Holes and hard links cost the archive nothing, but they are read here.
        bytes = bytes.saturating_add(entry.size);
        if bytes > super::MAX_BYTES {
            return Err(io::Error::other(format!("its files have more than {} bytes", super::MAX_BYTES)));
        }
        if !entry.is_root() {
            rustix::fs::utimensat(unpacked, entry.path(), &now, AtFlags::SYMLINK_NOFOLLOW)?;
        }
        entry.read_digest(unpacked)?;
        entries.insert(entry);
        Ok(true)
    })?;
    if is_complete { Ok(entries) } else { Err(io::Error::other("the unpacked files cannot be listed")) }
}

/// Whether `root` has nothing at `path`.
pub(super) fn is_missing(root: &File, path: &Path) -> bool {
    matches!(open(root, path, OFlags::PATH), Err(Errno::NOENT))
}

/// A step that meets a container's change does nothing.
fn unless_changed<T: Default>(step: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    match step() {
        Err(error) if Errno::from_io_error(&error).is_some_and(|errno| CHANGED.contains(&errno)) => {
            Ok(T::default())
        }
        other => other,
    }
}

fn open(root: &File, path: &Path, flags: OFlags) -> Result<OwnedFd, Errno> {
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_XDEV;
    confined::openat2(root, path, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty(), resolve)
}

/// Of a link's target, or of a file that is expected to have `size` bytes; empty for anything else.
fn digest(found: &OwnedFd, size: u64) -> io::Result<String> {
    let mut hasher = Sha256::new();
    match FileType::from_raw_mode(rustix::fs::fstat(found)?.st_mode) {
        FileType::Symlink => hasher.update(rustix::fs::readlinkat(found, "", Vec::new())?.as_bytes()),
        FileType::RegularFile => {
            let mut file =
                File::open(format!("/proc/self/fd/{}", found.as_raw_fd()))?.take(size.saturating_add(1));
            let mut buffer = vec![0; 64 << 10];
            while let count @ 1.. = file.read(&mut buffer)? {
                hasher.update(&buffer[..count]);
            }
        }
        _ => return Ok(String::new()),
    }
    Ok(hex::encode(hasher.finalize()))
}
