//! Writes a tree that nobody else uses, so that it becomes like another.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{AtFlags, FileType, Mode, OFlags, Timespec, Timestamps, XattrFlags};
use rustix::io::Errno;

use super::listing::xattr_names;
use super::steps::{self, Step};
use super::{Entry, Kind, Listing, Root, blocks, has_vanished};

/// A clone of a tree on the same file system. Each update shares the blocks of what has changed since the last.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) root: Root,
    /// The source at the last update.
    pub(crate) listing: Listing,
}

impl Replica {
    /// In an empty directory.
    pub(crate) fn at(path: &Path) -> io::Result<Self> {
        Ok(Self { root: Root::open(path)?, listing: Listing::default() })
    }

    /// If nothing writes to the source (`is_final`), both are equal afterwards. After an error the replica is of no use.
    pub(crate) fn update(&mut self, source: &Root, is_final: bool) -> io::Result<()> {
        let mut listing = Listing::read(source, &self.listing)?;
        let mut writer = Writer::new(&self.root);
        let mut vanished = Vec::new();

        for step in steps::between(&self.listing, &listing) {
            match step {
                Step::Remove(path) => writer.remove(path)?,
                Step::Create(path, listed) => writer.create(path, &listed.entry.kind)?,
                Step::SetAttributes(path, listed) => writer.set_attributes(path, &listed.entry)?,
                Step::File { path, listed, before: Some(_) }
                    if self.listing.unchanged(path, listed).is_some() => {}
                Step::File { path, listed, .. } => match source.read_listed(path, listed) {
                    Ok(from) => {
                        blocks::clone_changes(&from, &writer.open(path)?)?;
                        writer.set_attributes(path, &listed.entry)?;
                    }
                    Err(error) if has_vanished(&error) && !is_final => vanished.push(path.to_vec()),
                    Err(error) => return Err(error),
                },
            }
        }

        // The next update must not take these for cloned, should they come back.
        for path in vanished {
            listing.entries.entry(path).and_modify(|listed| listed.inode = 0);
        }
        self.listing = listing;
        Ok(())
    }
}

/// Carries out steps. They may come from another node, so none of them can reach outside of the tree.
pub(super) struct Writer<'a> {
    root: &'a Root,
    buffer: Vec<u8>,
}

impl<'a> Writer<'a> {
    pub(super) fn new(root: &'a Root) -> Self {
        Self { root, buffer: vec![0; 64 << 10] }
    }

    /// A directory is empty by now.
    pub(super) fn remove(&self, path: &[u8]) -> io::Result<()> {
        let place = self.root.place(path)?;
        match rustix::fs::unlinkat(&place.directory, &place.name, AtFlags::empty()) {
            Err(Errno::ISDIR) => Ok(rustix::fs::unlinkat(&place.directory, &place.name, AtFlags::REMOVEDIR)?),
            removed => Ok(removed?),
        }
    }

    pub(super) fn create(&self, path: &[u8], kind: &Kind) -> io::Result<()> {
        let place = self.root.place(path)?;
        let directory = &place.directory;
        let name = &place.name;
        let private = Mode::from_raw_mode(0o700);
        let node = |kind: FileType, device: u64| rustix::fs::mknodat(directory, name, kind, private, device);

        let created = match kind {
            Kind::Directory => rustix::fs::mkdirat(directory, name, private),
            Kind::Symlink(target) => rustix::fs::symlinkat(target, directory, name),
            Kind::HardLink(first) => {
                let first = self.root.place(first)?;
                rustix::fs::linkat(&first.directory, &first.name, directory, name, AtFlags::empty())
            }
            Kind::File => node(FileType::RegularFile, 0),
            Kind::Fifo => node(FileType::Fifo, 0),
            Kind::Socket => node(FileType::Socket, 0),
            Kind::CharacterDevice(device) => node(FileType::CharacterDevice, *device),
            Kind::BlockDevice(device) => node(FileType::BlockDevice, *device),
        };
        Ok(created?)
    }

    pub(super) fn open(&self, path: &[u8]) -> io::Result<File> {
        self.root.open_file(path, OFlags::RDWR)
    }

    /// The owner comes first, because changing it takes capabilities and set-user-ID bits away.
    pub(super) fn set_attributes(&mut self, path: &[u8], entry: &Entry) -> io::Result<()> {
        let place = self.root.place(path)?;
        let location = place.path();
        std::os::unix::fs::lchown(&location, Some(entry.uid), Some(entry.gid))?;

        // A new file has also got the default ACL of its directory.
        for name in xattr_names(&location, &mut self.buffer)? {
            match rustix::fs::lremovexattr(&location, OsStr::from_bytes(&name)) {
                Ok(()) | Err(Errno::NODATA) => {}
                Err(error) => return Err(error.into()),
            }
        }
        for (name, value) in &entry.xattrs {
            match rustix::fs::lsetxattr(&location, OsStr::from_bytes(name), value, XattrFlags::empty()) {
                // It is a property of another file system, such as `btrfs.compression`.
                Ok(()) | Err(Errno::OPNOTSUPP) => {}
                Err(error) => return Err(error.into()),
            }
        }

        if !location.symlink_metadata()?.is_symlink() {
            rustix::fs::chmod(&location, Mode::from_raw_mode(entry.mode & 0o7777))?;
        }
        let modified = Timespec { tv_sec: entry.modified.seconds, tv_nsec: entry.modified.nanoseconds };
        let times = Timestamps { last_access: modified, last_modification: modified };
        Ok(rustix::fs::utimensat(&place.directory, &place.name, &times, AtFlags::SYMLINK_NOFOLLOW)?)
    }
}
