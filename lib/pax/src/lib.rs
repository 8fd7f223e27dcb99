//! Writes tar archives, for `ctl cp` and for the engine. The `tar` crate makes the headers. What does not fit into them
//! (long names, fractions of a second, extended attributes) goes into PAX records, which GNU tar, bsdtar, busybox, Python
//! and Go read alike. Names are bytes; those that are not UTF-8 are marked as such.
//!
//! A file with large holes is written as GNU tar does by default (PAX sparse format 1.0), which all but busybox read.
//!
//! Reading is not here: layers need the strict parser in `agent/image`, which refuses whatever is ambiguous.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod extents;

use std::fs::File;
use std::io::{self, Read, Write};

pub use rustix::event::Timespec;
pub use tar::EntryType;
use tar::{Builder, Header};

/// Bytes of a name or link target in a ustar header.
const MAX_USTAR_NAME: usize = 100;

const BLOCK: usize = 512;

/// Bytes of holes that one archive writes as zeros before it uses sparse entries. Every program reads zeros, and Docker
/// cannot push a layer with sparse entries; but much more than this looks like a decompression bomb.
const MAX_ZEROS: u64 = 256 << 20;

/// The metadata of one entry.
#[derive(Debug, Default, Clone, Copy)]
pub struct Entry<'a> {
    /// Its path; directories end in a slash.
    pub path: &'a [u8],
    /// The target of a symbolic or hard link.
    pub link: &'a [u8],
    /// Permissions. The bits of the file type are ignored.
    pub mode: u32,
    /// The owner.
    pub uid: u32,
    /// The group.
    pub gid: u32,
    /// The length of a file, holes included.
    pub size: u64,
    /// The modification time.
    pub mtime: Timespec,
    /// The major and minor number of a device.
    pub device: (u32, u32),
    /// Full names and values of extended attributes.
    pub xattrs: &'a [(Vec<u8>, Vec<u8>)],
}

/// A time for an [`Entry`]. The type of its fraction differs between systems.
#[cfg_attr(windows, expect(clippy::useless_conversion, reason = "it has 32 bits here"))]
pub fn time(seconds: i64, nanoseconds: i32) -> Timespec {
    Timespec { tv_sec: seconds, tv_nsec: nanoseconds.into() }
}

/// An archive that is being written.
pub struct Writer<W: Write> {
    builder: Builder<W>,
    /// Bytes of holes that may still be written as zeros.
    zeros_left: u64,
}

impl<W: Write> std::fmt::Debug for Writer<W> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Writer")
    }
}

impl<W: Write> Writer<W> {
    /// Begins an archive.
    pub fn new(sink: W) -> Self {
        Writer { builder: Builder::new(sink), zeros_left: MAX_ZEROS }
    }

    /// For a reader that knows no sparse entries: all holes are written as zeros.
    #[must_use]
    pub fn without_sparse_entries(self) -> Self {
        Writer { zeros_left: u64::MAX, ..self }
    }

    /// Writes one entry with `entry.size` bytes of `data`. Returns false if `data` was shorter and was padded with zeros.
    ///
    /// # Errors
    /// When `data` cannot be read or the sink cannot be written.
    pub fn entry(&mut self, kind: EntryType, entry: &Entry<'_>, data: impl Read) -> io::Result<bool> {
        self.append(&records(entry), &header(kind, entry)?, data, entry.size)
    }

    /// Writes a regular file without reading its holes; `blocks` is its `st_blocks`. Returns false if it shrank meanwhile
    /// and was padded with zeros.
    pub fn file(&mut self, entry: &Entry<'_>, file: &File, blocks: u64) -> io::Result<bool> {
        let extents = extents::of(file, entry.size, blocks);
        let holes = entry.size.saturating_sub(extents.iter().map(|(_, length)| length).sum());
        if holes > self.zeros_left {
            return self.sparse(entry, &extents, extents::Reader::data(file, &extents));
        }
        self.zeros_left -= holes;
        self.entry(EntryType::Regular, entry, extents::Reader::whole(file, &extents, entry.size))
    }

    /// Writes a sparse entry: the map of its extents, all but the last in whole blocks, and then their data.
    fn sparse(&mut self, entry: &Entry<'_>, extents: &[(u64, u64)], data: impl Read) -> io::Result<bool> {
        let mut list = format!("{}\n", extents.len());
        list.extend(extents.iter().map(|(offset, length)| format!("{offset}\n{length}\n")));
        let mut list = list.into_bytes();
        list.resize(list.len().next_multiple_of(BLOCK), 0);
        let size = list.len() as u64 + extents.iter().map(|(_, length)| length).sum::<u64>();
        // A reader that knows no sparse entries must not take this for the file itself.
        let last = entry.path.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
        let name = [b"GNUSparseFile.0/", last].concat();
        let named = Entry { path: name.get(..MAX_USTAR_NAME).unwrap_or(name.as_slice()), size, ..*entry };
        let mut records = records(&named);
        if std::str::from_utf8(entry.path).is_err() {
            records.insert(0, ("hdrcharset".to_owned(), b"BINARY".to_vec()));
        }
        let holes = [
            ("major", b"1".to_vec()),
            ("minor", b"0".to_vec()),
            ("name", entry.path.to_vec()),
            ("realsize", entry.size.to_string().into_bytes()),
        ];
        records.extend(holes.map(|(key, value)| (format!("GNU.sparse.{key}"), value)));
        self.append(&records, &header(EntryType::Regular, &named)?, list.as_slice().chain(data), size)
    }

    fn append(
        &mut self,
        records: &[(String, Vec<u8>)],
        header: &Header,
        data: impl Read,
        size: u64,
    ) -> io::Result<bool> {
        if !records.is_empty() {
            let records = records.iter().map(|(key, value)| (key.as_str(), value.as_slice()));
            self.builder.append_pax_extensions(records)?;
        }
        let mut data = Padded { source: data, left: size, short: false };
        self.builder.append(header, &mut data)?;
        Ok(!data.short)
    }

    /// Ends the archive.
    pub fn finish(self) -> io::Result<W> {
        self.builder.into_inner()
    }
}

fn header(kind: EntryType, entry: &Entry<'_>) -> io::Result<Header> {
    let mut header = Header::new_ustar();
    header.set_entry_type(kind);
    if let Some(ustar) = header.as_ustar_mut() {
        fill(&mut ustar.name, entry.path);
        fill(&mut ustar.linkname, entry.link);
    }
    header.set_mode(entry.mode & 0o7777);
    header.set_uid(entry.uid.into());
    header.set_gid(entry.gid.into());
    header.set_size(entry.size);
    header.set_mtime(u64::try_from(entry.mtime.tv_sec).unwrap_or(0));
    header.set_device_major(entry.device.0)?;
    header.set_device_minor(entry.device.1)?;
    header.set_cksum();
    Ok(header)
}

fn fill(field: &mut [u8; MAX_USTAR_NAME], text: &[u8]) {
    for (to, from) in field.iter_mut().zip(text) {
        *to = *from;
    }
}

/// PAX records for what does not fit into the ustar header.
fn records(entry: &Entry<'_>) -> Vec<(String, Vec<u8>)> {
    let mut records = Vec::new();
    let long = [("path", entry.path), ("linkpath", entry.link)];
    let long: Vec<_> = long.into_iter().filter(|(_, text)| text.len() > MAX_USTAR_NAME).collect();
    if long.iter().any(|(_, text)| std::str::from_utf8(text).is_err()) {
        records.push(("hdrcharset".to_owned(), b"BINARY".to_vec()));
    }
    records.extend(long.into_iter().map(|(key, text)| (key.to_owned(), text.to_vec())));
    if entry.mtime.tv_nsec != 0 || entry.mtime.tv_sec < 0 {
        records.push(("mtime".to_owned(), pax_time(entry.mtime).into_bytes()));
    }
    for (name, value) in entry.xattrs {
        // A record's key is text up to the equals sign.
        if let Ok(name) = std::str::from_utf8(name)
            && !name.contains('=')
        {
            records.push((format!("SCHILY.xattr.{name}"), value.clone()));
        }
    }
    records
}

/// Before 1970 whole seconds only: programs disagree on which way a fraction goes there.
fn pax_time(time: Timespec) -> String {
    if time.tv_sec < 0 { time.tv_sec.to_string() } else { format!("{}.{:09}", time.tv_sec, time.tv_nsec) }
}

/// Reads exactly `left` bytes: those of `source`, then zeros if it is too short.
struct Padded<R> {
    source: R,
    left: u64,
    short: bool,
}

impl<R: Read> Read for Padded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let most = usize::try_from(self.left).unwrap_or(usize::MAX).min(buffer.len());
        let Some(room) = buffer.get_mut(..most).filter(|room| !room.is_empty()) else { return Ok(0) };
        let count = match if self.short { Ok(0) } else { self.source.read(room) } {
            Ok(0) => {
                self.short = true;
                room.fill(0);
                room.len()
            }
            other => other?,
        };
        self.left -= count as u64;
        Ok(count)
    }
}
