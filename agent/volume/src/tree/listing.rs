//! All that a tree has beside the content of its files.

use std::collections::{BTreeMap, HashMap};
use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use std::time::SystemTime;

use rustix::fs::OFlags;
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::{Root, by_descriptor, has_vanished};

/// File times come from a clock that is a tick behind, and some file systems round them down.
const CLOCK_MARGIN_SECONDS: i64 = 2;
/// The kernel's limit for the names of a file's extended attributes, and for one value.
const MAX_XATTR_BYTES: usize = 64 << 10;
/// A listing takes about 300 bytes of memory for each.
const MAX_ENTRIES: usize = 5_000_000;
/// Each host labels its files itself.
const SELINUX_LABEL: &[u8] = b"security.selinux";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    Directory,
    File,
    /// Another name of the file at this path, which sorts before it.
    HardLink(Vec<u8>),
    Symlink(Vec<u8>),
    Fifo,
    Socket,
    CharacterDevice(u64),
    BlockDevice(u64),
}

/// The time of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Time {
    /// Since 1970.
    pub(crate) seconds: i64,
    pub(crate) nanoseconds: i64,
}

impl Time {
    pub(crate) fn ctime(found: &Metadata) -> Self {
        Self { seconds: found.ctime(), nanoseconds: found.ctime_nsec() }
    }
}

/// What a copy keeps of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) kind: Kind,
    pub(crate) mode: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    /// 0 unless it is a regular file.
    pub(crate) size: u64,
    pub(crate) modified: Time,
    /// Names and values, sorted.
    pub(crate) xattrs: Vec<(Vec<u8>, Vec<u8>)>,
}

/// An entry, and how to tell that it has changed.
#[derive(Debug, Clone)]
pub(crate) struct Listed {
    pub(crate) entry: Entry,
    pub(crate) device: u64,
    pub(crate) inode: u64,
    /// When the file's inode last changed (ctime).
    pub(crate) changed: Time,
    pub(crate) links: u64,
    pub(crate) allocated_bytes: u64,
}

/// A tree at one time. The default has not even a root.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// By path, so each directory comes before what is in it.
    pub(crate) entries: BTreeMap<Vec<u8>, Listed>,
    /// In seconds since 1970. A file with a later ctime may change again without getting another.
    settled_before: i64,
}

impl Listing {
    /// What vanishes meanwhile is left out. An `earlier` listing saves reading what has not changed.
    pub(crate) fn read(root: &Root, earlier: &Self) -> io::Result<Self> {
        let listing = Self::read_at_most(root, earlier, MAX_ENTRIES)?;
        if listing.entries.len() > MAX_ENTRIES {
            return Err(io::Error::other(format!(
                "it has more than {MAX_ENTRIES} files; only btrfs takes so many"
            )));
        }
        Ok(listing)
    }

    /// As [`Listing::read`], but it stops when it has found more than `limit` entries.
    pub(crate) fn read_at_most(root: &Root, earlier: &Self, limit: usize) -> io::Result<Self> {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let settled_before = i64::try_from(now).unwrap_or_default() - CLOCK_MARGIN_SECONDS;
        let mut listing = Self { entries: BTreeMap::new(), settled_before };
        let mut buffer = vec![0; MAX_XATTR_BYTES];

        let top = root.place(b"")?;
        let listed = earlier.describe(b"", &top.path(), &root.file().metadata()?, &mut buffer)?;
        listing.entries.insert(Vec::new(), listed);

        let mut open = vec![Vec::new()];
        while let Some(directory) = open.pop()
            && listing.entries.len() <= limit
        {
            match listing.add_directory(root, &directory, earlier, &mut buffer, limit) {
                Ok(directories) => open.extend(directories),
                Err(error) if has_vanished(&error) && !directory.is_empty() => {}
                Err(error) => return Err(error),
            }
        }

        listing.mark_hard_links();
        Ok(listing)
    }

    /// Returns the directories in it.
    fn add_directory(
        &mut self,
        root: &Root,
        directory: &[u8],
        earlier: &Self,
        buffer: &mut [u8],
        limit: usize,
    ) -> io::Result<Vec<Vec<u8>>> {
        let handle = root.open_below(directory, OFlags::PATH | OFlags::DIRECTORY)?;
        let mut directories = Vec::new();

        for found in fs::read_dir(by_descriptor(&handle))? {
            let found = found?;
            let name = found.file_name().into_vec();
            let path = if directory.is_empty() { name } else { [directory, b"/", &name].concat() };

            let described = found
                .metadata()
                .and_then(|metadata| earlier.describe(&path, &found.path(), &metadata, buffer));
            let listed = match described {
                Err(error) if has_vanished(&error) => continue,
                described => described?,
            };
            if listed.entry.kind == Kind::Directory {
                directories.push(path.clone());
            }
            self.entries.insert(path, listed);
            if self.entries.len() > limit {
                break;
            }
        }
        Ok(directories)
    }

    /// `self` is the earlier listing, and `location` leads to the file.
    fn describe(
        &self,
        path: &[u8],
        location: &Path,
        found: &Metadata,
        buffer: &mut [u8],
    ) -> io::Result<Listed> {
        let entry = Entry {
            kind: kind(location, found)?,
            mode: found.mode() & 0o7777,
            uid: found.uid(),
            gid: found.gid(),
            size: if found.is_file() { found.len() } else { 0 },
            modified: Time { seconds: found.mtime(), nanoseconds: found.mtime_nsec() },
            xattrs: Vec::new(),
        };
        let mut listed = Listed {
            entry,
            device: found.dev(),
            inode: found.ino(),
            changed: Time::ctime(found),
            links: found.nlink(),
            allocated_bytes: found.blocks().saturating_mul(512),
        };

        listed.entry.xattrs = match self.unchanged(path, &listed) {
            Some(known) => known.entry.xattrs.clone(),
            None => read_xattrs(location, buffer)?,
        };
        Ok(listed)
    }

    fn mark_hard_links(&mut self) {
        let mut first_names: HashMap<(u64, u64), &Vec<u8>> = HashMap::new();
        for (path, listed) in &mut self.entries {
            if listed.entry.kind == Kind::File && listed.links > 1 {
                let first = *first_names.entry((listed.device, listed.inode)).or_insert(path);
                if first != path {
                    listed.entry.kind = Kind::HardLink(first.clone());
                }
            }
        }
    }

    /// This listing's entry, if the file is known to be as it was then.
    pub(crate) fn unchanged(&self, path: &[u8], now: &Listed) -> Option<&Listed> {
        let then = self.entries.get(path)?;
        let is_same = then.device == now.device && then.inode == now.inode && then.changed == now.changed;
        if is_same && self.is_settled(then) { Some(then) } else { None }
    }

    /// Whether the next change of a file will give it another ctime.
    pub(crate) fn is_settled(&self, listed: &Listed) -> bool {
        listed.changed.seconds < self.settled_before
    }

    /// Whether inode numbers tell its files apart, which they do not across btrfs subvolumes. FUSE keeps 0 and 1 for itself.
    pub(crate) fn has_unique_inodes(&self) -> bool {
        let device = self.entries.values().next().map(|root| root.device);
        self.entries.values().all(|listed| Some(listed.device) == device && listed.inode > 1)
    }

    /// What its files take of the disk.
    pub(crate) fn allocated_bytes(&self) -> u64 {
        let files = self.entries.values().filter(|listed| listed.entry.kind == Kind::File);
        files.map(|listed| listed.allocated_bytes).fold(0, u64::saturating_add)
    }
}

fn kind(location: &Path, found: &Metadata) -> io::Result<Kind> {
    let kind = found.file_type();
    if kind.is_symlink() {
        return match fs::read_link(location) {
            Ok(target) => Ok(Kind::Symlink(target.into_os_string().into_vec())),
            // Something else has taken its name.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Err(Errno::NOENT.into()),
            Err(error) => Err(error),
        };
    }

    Ok(match kind {
        _ if kind.is_dir() => Kind::Directory,
        _ if kind.is_fifo() => Kind::Fifo,
        _ if kind.is_socket() => Kind::Socket,
        _ if kind.is_char_device() => Kind::CharacterDevice(found.rdev()),
        _ if kind.is_block_device() => Kind::BlockDevice(found.rdev()),
        _ => Kind::File,
    })
}

pub(super) fn xattr_names(location: &Path, buffer: &mut [u8]) -> io::Result<Vec<Vec<u8>>> {
    let length = match rustix::fs::llistxattr(location, &mut *buffer) {
        Err(Errno::OPNOTSUPP) => 0,
        listed => listed?,
    };

    let names = buffer[..length].split(|byte| *byte == 0);
    Ok(names.filter(|name| !name.is_empty() && *name != SELINUX_LABEL).map(<[u8]>::to_vec).collect())
}

fn read_xattrs(location: &Path, buffer: &mut [u8]) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut xattrs = Vec::new();
    for name in xattr_names(location, buffer)? {
        // XFS lists each ACL a second time, in a format that means nothing elsewhere.
        if name.starts_with(b"trusted.SGI_ACL_") {
            continue;
        }
        match rustix::fs::lgetxattr(location, OsStr::from_bytes(&name), &mut *buffer) {
            Ok(length) => xattrs.push((name, buffer[..length].to_vec())),
            Err(Errno::NODATA) => {}
            Err(error) => return Err(error.into()),
        }
    }

    xattrs.sort();
    Ok(xattrs)
}
