//! From files of this machine to an archive. Files with several links stay so, user attributes and fractions of a
//! second are kept in PAX records, large holes are left out, and so are sockets.

#[cfg_attr(unix, path = "pack/unix.rs")]
#[cfg_attr(windows, path = "pack/windows.rs")]
mod system;

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::{self, Write};
use std::path::Path;

use buildkit::mode;
use pax::{Entry, EntryType, Writer};
use safe_text::printable_path;

use self::system::xattrs;
use super::{Copied, bytes_of};
use crate::platform::{self, Attributes};

const CHARACTER_DEVICE: u32 = 0o020_000;
const BLOCK_DEVICE: u32 = 0o060_000;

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
            let last = inside.file_name().unwrap_or(OsStr::new("")).as_encoded_bytes();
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
        let letter = match platform::attributes(path, metadata).mode & mode::TYPE {
            mode::DIRECTORY => {
                name.push(b'/');
                EntryType::Directory
            }
            mode::SYMLINK => {
                link = bytes_of(&std::fs::read_link(path).map_err(|error| named(path, &error))?);
                EntryType::Symlink
            }
            mode::FIFO => EntryType::Fifo,
            CHARACTER_DEVICE => EntryType::Char,
            BLOCK_DEVICE => EntryType::Block,
            _ => {
                self.copied.note(format!("{} is a socket: skipped", printable_path(&name)));
                return Ok(());
            }
        };
        let xattrs = if kind.is_dir() { xattrs(path) } else { Vec::new() };
        self.write(letter, &Entry { link: &link, xattrs: &xattrs, ..entry(path, &name, metadata) })
    }

    fn file(&mut self, path: &Path, name: &[u8], metadata: &Metadata) -> io::Result<()> {
        if let Some(key) = system::shared_inode(metadata) {
            if let Some(first) = self.links.get(&key).cloned() {
                return self.write(EntryType::Link, &Entry { link: &first, ..entry(path, name, metadata) });
            }
            self.links.insert(key, name.to_vec());
        }
        let file = File::open(path).map_err(|error| named(path, &error))?;
        // The size of the file that was opened, which may have changed since it was listed.
        let opened = file.metadata().map_err(|error| named(path, &error))?;
        let xattrs = xattrs(path);
        let entry = Entry { size: opened.len(), xattrs: &xattrs, ..entry(path, name, metadata) };
        if !self.writer.file(&entry, &file, system::blocks(&opened))? {
            self.copied.note(format!("{} became shorter while it was copied", printable_path(name)));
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

fn entry<'a>(path: &Path, name: &'a [u8], metadata: &Metadata) -> Entry<'a> {
    const SECOND: i64 = 1_000_000_000;
    let Attributes { mode, uid, gid, modified_ns } = platform::attributes(path, metadata);
    let fraction = i32::try_from(modified_ns.rem_euclid(SECOND)).unwrap_or_default();
    let mtime = pax::time(modified_ns.div_euclid(SECOND), fraction);
    Entry { path: name, mode, uid, gid, mtime, device: system::device(metadata), ..Entry::default() }
}

pub(super) fn named(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
