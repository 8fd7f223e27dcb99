//! From files of this machine to an archive. Files with several links stay so, user attributes and fractions of a
//! second are kept in PAX records, large holes are left out, and so are sockets.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use pax::{Entry, EntryType, Writer};
use rustix::fs::{Timespec, getxattr, listxattr, major, minor};

use super::{Copied, printable};

struct Packer<W: Write> {
    writer: Writer<W>,
    /// The first name of each file with several links, by device and inode.
    links: HashMap<(u64, u64), Vec<u8>>,
    copied: Copied,
}

/// Writes `path` and all below it as `name`; the empty name stands for the directory the archive is unpacked into.
///
/// # Errors
/// With the name of what cannot be read.
pub fn pack(path: &Path, name: &[u8], follow: bool, sink: impl Write) -> io::Result<Copied> {
    let metadata = if follow { path.metadata() } else { path.symlink_metadata() };
    let metadata = metadata.map_err(|error| named(path, &error))?;
    let mut packer = Packer { writer: Writer::new(sink), links: HashMap::new(), copied: Copied::default() };
    packer.tree(path, name, &metadata)?;
    packer.writer.finish()?.flush()?;
    Ok(packer.copied)
}

impl<W: Write> Packer<W> {
    fn tree(&mut self, path: &Path, name: &[u8], metadata: &Metadata) -> io::Result<()> {
        if !name.is_empty() {
            self.one(path, name, metadata)?;
        }
        if !metadata.is_dir() {
            return Ok(());
        }
        for entry in std::fs::read_dir(path).map_err(|error| named(path, &error))? {
            let inside = entry.map_err(|error| named(path, &error))?.path();
            let last = inside.file_name().unwrap_or(OsStr::new("")).as_bytes();
            let name = if name.is_empty() { last.to_vec() } else { [name, b"/", last].concat() };
            match inside.symlink_metadata() {
                Ok(metadata) => self.tree(&inside, &name, &metadata)?,
                // Gone since it was listed.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(named(&inside, &error)),
            }
        }
        Ok(())
    }

    fn one(&mut self, path: &Path, name: &[u8], metadata: &Metadata) -> io::Result<()> {
        let kind = metadata.file_type();
        if kind.is_file() {
            return self.file(path, name, metadata);
        }
        let mut name = name.to_vec();
        let mut link = Vec::new();
        let letter = if kind.is_dir() {
            name.push(b'/');
            EntryType::Directory
        } else if kind.is_symlink() {
            let text = std::fs::read_link(path).map_err(|error| named(path, &error))?;
            link = text.as_os_str().as_bytes().to_vec();
            EntryType::Symlink
        } else if kind.is_fifo() {
            EntryType::Fifo
        } else if kind.is_char_device() {
            EntryType::Char
        } else if kind.is_block_device() {
            EntryType::Block
        } else {
            self.copied.note(format!("{} is a socket: skipped", printable(&name)));
            return Ok(());
        };
        let xattrs = if kind.is_dir() { xattrs(path) } else { Vec::new() };
        self.write(letter, &Entry { link: &link, xattrs: &xattrs, ..entry(&name, metadata) })
    }

    fn file(&mut self, path: &Path, name: &[u8], metadata: &Metadata) -> io::Result<()> {
        if metadata.nlink() > 1 {
            let key = (metadata.dev(), metadata.ino());
            if let Some(first) = self.links.get(&key).cloned() {
                return self.write(EntryType::Link, &Entry { link: &first, ..entry(name, metadata) });
            }
            self.links.insert(key, name.to_vec());
        }
        let file = File::open(path).map_err(|error| named(path, &error))?;
        // The size of the file that was opened, which may have changed since it was listed.
        let opened = file.metadata().map_err(|error| named(path, &error))?;
        let xattrs = xattrs(path);
        let entry = Entry { size: opened.len(), xattrs: &xattrs, ..entry(name, metadata) };
        if !self.writer.file(&entry, &file, opened.blocks())? {
            self.copied.note(format!("{} became shorter while it was copied", printable(name)));
        }
        self.copied.entries += 1;
        self.copied.bytes += entry.size;
        Ok(())
    }

    /// Writes an entry that has no data.
    fn write(&mut self, kind: EntryType, entry: &Entry<'_>) -> io::Result<()> {
        self.writer.entry(kind, entry, io::empty())?;
        self.copied.entries += 1;
        Ok(())
    }
}

fn entry<'a>(name: &'a [u8], metadata: &Metadata) -> Entry<'a> {
    Entry {
        path: name,
        mode: metadata.mode(),
        uid: metadata.uid(),
        gid: metadata.gid(),
        mtime: Timespec { tv_sec: metadata.mtime(), tv_nsec: metadata.mtime_nsec() },
        device: (major(metadata.rdev()), minor(metadata.rdev())),
        ..Entry::default()
    }
}

/// The user's own attributes of a file; one that cannot be read is as good as none.
fn xattrs(path: &Path) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut names = vec![0; 65_536];
    let length = listxattr(path, &mut names).unwrap_or(0);
    let names = names.get(..length).unwrap_or_default();
    let mut found = Vec::new();
    for name in names.split(|byte| *byte == 0).filter_map(|name| std::str::from_utf8(name).ok()) {
        let is_kept =
            matches!(name, "security.capability" | "system.posix_acl_access" | "system.posix_acl_default")
                || name.starts_with("user.");
        if !is_kept {
            continue;
        }
        let mut value = vec![0; 65_536];
        if let Ok(length) = getxattr(path, name, &mut value) {
            value.truncate(length);
            found.push((name.as_bytes().to_vec(), value));
        }
    }
    found
}

pub(super) fn named(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
