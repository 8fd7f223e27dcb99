//! Reads a tar archive entry by entry: headers, extensions, limits. Writes nothing.
//!
//! A pull parser of our own rather than the tar crate's, for three reasons: that one reads extension headers of any
//! size into memory, splits PAX values at newlines, and passes over what it cannot parse. Where archive programs are
//! known to disagree (two sizes, names stated twice, data behind a link, global headers that change entries) the archive
//! is refused, so no scanner can have seen another tree than the one that is written here. One disagreement is accepted,
//! because earlier versions accept it: libarchive reads data behind a hard link with a size and an unknown ustar version.

use std::io::{self, BufRead, Read};

use super::header::{BLOCK, Block, Header};
use super::pax::Extensions;
use super::sparse::{self, Part, Sparse};
use super::{Limits, UnpackError};

/// The one beyond means "none" to the kernel.
const MAX_ID: u64 = (1 << 32) - 2;
/// Seconds of the years 1 to 9999: programs that show others do not agree on them.
const YEARS: std::ops::Range<i64> = -62_135_596_800..253_402_300_800;

/// What an entry is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link.
    Symlink,
    /// A further name of an earlier entry.
    Hardlink,
    /// A character device.
    Character {
        /// Major number.
        major: u32,
        /// Minor number.
        minor: u32,
    },
    /// A block device.
    Block {
        /// Major number.
        major: u32,
        /// Minor number.
        minor: u32,
    },
    /// A named pipe.
    Fifo,
}

/// One entry with all extensions applied. Paths are as the archive has them.
#[derive(Debug)]
pub struct Entry {
    /// As the archive has it.
    pub path: Vec<u8>,
    /// Where a link leads.
    pub link: Vec<u8>,
    /// What it is.
    pub kind: Kind,
    /// Permissions.
    pub mode: u32,
    /// Owner.
    pub uid: u32,
    /// Group.
    pub gid: u32,
    /// Seconds since 1970, and nanoseconds.
    pub mtime: (i64, u32),
    /// Its length; of a sparse file with its holes.
    pub size: u64,
    /// What of that the archive has.
    pub stored: u64,
    /// Extended attributes.
    pub xattrs: Vec<(Vec<u8>, Vec<u8>)>,
}

/// Extension headers that wait for the entry they belong to.
#[derive(Debug, Default)]
struct Pending {
    pax: Option<Extensions>,
    long_name: Option<Vec<u8>>,
    long_link: Option<Vec<u8>>,
    /// A global header came.
    global: bool,
}

/// A strict reader of tar archives.
#[derive(Debug)]
pub struct Archive<R> {
    source: R,
    extension_limit: u64,
    /// Number of the current entry, for messages.
    entry: u64,
    /// Data of the current entry that was not read yet, and the padding behind it.
    remaining: u64,
    padding: u64,
    /// Where in its file the next of that belongs, and how much of it; then what follows.
    part: Part,
    parts: std::vec::IntoIter<Part>,
    /// Whether there has been a PAX header, of an entry or a global one.
    is_pax: bool,
}

impl<R: BufRead> Archive<R> {
    /// Reads from `source`, and refuses what is beyond `limits`.
    pub fn new(source: R, limits: &Limits) -> Self {
        Self {
            source,
            extension_limit: limits.extension_bytes,
            entry: 0,
            remaining: 0,
            padding: 0,
            part: Part { offset: 0, length: 0 },
            parts: Vec::new().into_iter(),
            is_pax: false,
        }
    }

    /// The next entry; `None` at the end. Data of the previous one that was not read is skipped.
    pub fn next_entry(&mut self) -> Result<Option<Entry>, UnpackError> {
        self.skip_data()?;
        self.entry += 1;
        let mut pending = Pending::default();
        loop {
            let Some(block) = self.read_block()? else {
                return if pending.is_empty() {
                    Ok(None)
                } else {
                    Err(self.malformed("it ends after an extension header"))
                };
            };
            let header = Header::parse(&block).map_err(|reason| self.malformed(reason))?;
            match header.kind {
                b'x' | b'g' | b'L' | b'K' => {
                    let data = self.read_extension(header.size)?;
                    self.is_pax |= matches!(header.kind, b'x' | b'g');
                    pending.take(header.kind, data).map_err(|reason| self.malformed(reason))?;
                }
                kind => {
                    let holes = pending.pax.as_mut().and_then(|pax| pax.sparse.take());
                    if holes.is_some() && header.is_gnu {
                        return Err(self.malformed("it is a PAX sparse file with a GNU header"));
                    }
                    let applied = pending.apply(header, self.is_pax);
                    let mut entry = applied.map_err(|reason| self.malformed(reason))?;
                    self.announce(entry.size);
                    if holes.is_some() || kind == b'S' {
                        self.find_parts(&mut entry, holes, (kind == b'S').then_some(&block))?;
                    }
                    return Ok(Some(entry));
                }
            }
        }
    }

    /// Hands the data of the current entry to `sink`, piece by piece and without copying it, each with its place in the file.
    /// What lies in none of them is a hole.
    pub fn copy_data<E: From<UnpackError>>(
        &mut self,
        mut sink: impl FnMut(u64, &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        while self.remaining > 0 {
            while self.part.length == 0 {
                // All parts together are what remains.
                self.part = self.parts.next().unwrap_or(Part { offset: 0, length: self.remaining });
            }
            let buffer = self.source.fill_buf().map_err(UnpackError::from)?;
            if buffer.is_empty() {
                return Err(E::from(self.malformed("the archive ends within a file")));
            }
            let take = usize::try_from(self.part.length).unwrap_or(usize::MAX).min(buffer.len());
            sink(self.part.offset, buffer.get(..take).unwrap_or_default())?;
            self.source.consume(take);
            self.remaining -= take as u64;
            self.part.length -= take as u64;
            self.part.offset += take as u64;
        }
        Ok(())
    }

    /// Its source, and how many more bytes of that belong to the current entry.
    pub(crate) fn rest(&self) -> (&R, u64) {
        (&self.source, self.remaining + self.padding)
    }

    fn announce(&mut self, size: u64) {
        self.remaining = size;
        self.padding = size.next_multiple_of(BLOCK as u64) - size;
        self.part = Part { offset: 0, length: size };
    }

    /// Finds out which parts of a sparse file follow: PAX records say it, a list before the data, or the header.
    fn find_parts(
        &mut self,
        entry: &mut Entry,
        holes: Option<Sparse>,
        header: Option<&Block>,
    ) -> Result<(), UnpackError> {
        let mut block = [0; BLOCK];
        let (size, places) = match (holes, header) {
            (Some(Sparse { size, places: Some(places) }), None) => (size, places),
            (Some(Sparse { size, places: None }), None) => {
                let mut lines = sparse::Lines::default();
                loop {
                    let read = entry.stored >= BLOCK as u64 && self.fill(&mut block)?;
                    if !read {
                        return Err(self.malformed("its sparse map is not terminated"));
                    }
                    entry.stored -= BLOCK as u64;
                    if lines.take(&block).map_err(|reason| self.malformed(reason))? {
                        break (size, lines.finish());
                    }
                }
            }
            (None, Some(header)) => {
                let (mut old, mut goes_on) =
                    sparse::Old::begin(header).map_err(|reason| self.malformed(reason))?;
                while goes_on {
                    if !self.fill(&mut block)? {
                        return Err(self.malformed("the archive ends within a header"));
                    }
                    goes_on = old.take(&block).map_err(|reason| self.malformed(reason))?;
                }
                (old.size, old.finish())
            }
            _ => return Err(self.malformed("it is marked as sparse in two formats")),
        };
        if entry.kind != Kind::File || size > i64::MAX as u64 {
            return Err(self.malformed("it is sparse but not a regular file, or is too large"));
        }
        let parts = sparse::parts(&places, size, entry.stored).map_err(|reason| self.malformed(reason))?;
        self.announce(entry.stored);
        (self.part, self.parts) = (Part { offset: 0, length: 0 }, parts.into_iter());
        entry.size = size;
        Ok(())
    }

    fn skip_data(&mut self) -> Result<(), UnpackError> {
        self.copy_data::<UnpackError>(|_, _| Ok(()))?;
        let padding = std::mem::take(&mut self.padding);
        // Some writers, umoci among them, end with the last file and do not fill its block.
        io::copy(&mut self.source.by_ref().take(padding), &mut io::sink())?;
        Ok(())
    }

    /// The next header; `None` at the two zero blocks that end an archive, or where the file ends without them.
    fn read_block(&mut self) -> Result<Option<Block>, UnpackError> {
        let mut block = [0; BLOCK];
        if !self.fill(&mut block)? {
            return Ok(None);
        }
        if block.iter().any(|byte| *byte != 0) {
            return Ok(Some(block));
        }
        if self.fill(&mut block)? && block.iter().any(|byte| *byte != 0) {
            return Err(self.malformed("a zero block is followed by more data"));
        }
        Ok(None)
    }

    /// Fills `block`; false when the source ends just before it.
    fn fill(&mut self, block: &mut Block) -> Result<bool, UnpackError> {
        if self.source.fill_buf()?.is_empty() {
            return Ok(false);
        }
        match self.source.read_exact(block) {
            Ok(()) => Ok(true),
            Err(fault) if fault.kind() == io::ErrorKind::UnexpectedEof => {
                Err(self.malformed("the archive ends within a block"))
            }
            Err(fault) => Err(fault.into()),
        }
    }

    fn read_extension(&mut self, size: u64) -> Result<Vec<u8>, UnpackError> {
        if size > self.extension_limit {
            return Err(UnpackError::Limit {
                what: "bytes in an extension header",
                limit: self.extension_limit,
            });
        }
        self.announce(size);
        let mut data = Vec::new();
        self.copy_data::<UnpackError>(|_, piece| {
            data.extend_from_slice(piece);
            Ok(())
        })?;
        self.skip_data()?;
        Ok(data)
    }

    fn malformed(&self, reason: impl Into<String>) -> UnpackError {
        UnpackError::Malformed { entry: self.entry, reason: reason.into() }
    }
}

impl Pending {
    fn is_empty(&self) -> bool {
        self.pax.is_none() && self.long_name.is_none() && self.long_link.is_none() && !self.global
    }

    fn take(&mut self, kind: u8, data: Vec<u8>) -> Result<(), String> {
        let twice = match kind {
            b'x' => self.pax.replace(Extensions::parse(&data)?).is_some(),
            b'L' => self.long_name.replace(until_nul(data)?).is_some(),
            b'K' => self.long_link.replace(until_nul(data)?).is_some(),
            _ => {
                Extensions::check_global(&data)?;
                self.global = true;
                false
            }
        };
        if twice { Err("an extension header appears twice".into()) } else { Ok(()) }
    }

    fn apply(self, header: Header, is_pax: bool) -> Result<Entry, String> {
        let pax = self.pax.unwrap_or_default();
        let is_called_directory = header.name.ends_with(b"/");
        if !is_short_form(&header.name, pax.path.as_deref(), self.long_name.is_some())
            || !is_short_form(&header.link, pax.link.as_deref(), self.long_link.is_some())
        {
            return Err("it has a long name and no short one".into());
        }
        let path = agree(pax.path, self.long_name, "name")?.unwrap_or(header.name);
        let link = agree(pax.link, self.long_link, "link target")?.unwrap_or(header.link);
        let size = match pax.size {
            Some(size) if header.size != 0 && header.size != size => {
                return Err(format!("it has two sizes, {size} and {}", header.size));
            }
            Some(size) => size,
            None => header.size,
        };
        if header.kind == 0 && path.ends_with(b"/") != is_called_directory {
            return Err("only one of its names ends with a slash".into());
        }
        let kind = kind(header.kind, &path, header.major, header.minor)?;
        if path.is_empty() {
            return Err("it has no name".into());
        }
        match (matches!(kind, Kind::Hardlink | Kind::Symlink), link.is_empty()) {
            (true, true) => return Err("it is a link without a target".into()),
            // busybox makes a hard link of an empty file that has a target. In a whiteout that is harmless, and usual: the
            // writers of dockerd and buildah leave the name there that the first one has, since overlayfs links them.
            (false, false) if !(kind == Kind::File && size == 0 && is_whiteout(&path)) => {
                return Err("it has a link target but is not a link".into());
            }
            _ => {}
        }
        // Some writers give links and directories a size and no data. Where data would follow, what follows is no header. Of
        // hard links in PAX archives programs do not agree whether they have any.
        let size = match kind {
            Kind::File => size,
            Kind::Hardlink if size != 0 && is_pax => return Err("it is a hard link with data".into()),
            _ if size != 0 && (header.kind == 0 || pax.size.is_some()) => {
                return Err("an entry that is not a regular file has data".into());
            }
            _ => 0,
        };
        // Sizes beyond this could not be counted with their padding.
        if size > i64::MAX as u64 {
            return Err("the size is out of range".into());
        }
        let mtime = pax.mtime.unwrap_or((header.mtime, 0));
        if !YEARS.contains(&mtime.0) {
            return Err("the timestamp is outside the years 1 to 9999".into());
        }
        let uid = id(pax.uid.unwrap_or(header.uid), "user")?;
        let gid = id(pax.gid.unwrap_or(header.gid), "group")?;
        let mode = header.mode;
        let stored = size;
        let xattrs = pax.xattrs;
        Ok(Entry { path, link, kind, mode, uid, gid, mtime, size, stored, xattrs })
    }
}

fn is_whiteout(path: &[u8]) -> bool {
    path.rsplit(|byte| *byte == b'/').next().is_some_and(|last| last.starts_with(b".wh."))
}

/// Whether a header has some of the name that an extension states in full. Where it has none, busybox sees the archive's end
/// and libarchive no link. Go leaves all but ASCII out of a short name when it writes PAX, so that nothing may be left.
fn is_short_form(short: &[u8], pax: Option<&[u8]>, gnu: bool) -> bool {
    let left_out = pax.is_some_and(|name| !name.is_ascii());
    !short.is_empty() || left_out || (pax.is_none() && !gnu)
}

/// PAX and GNU may both state a long name; they have to state the same one.
fn agree(pax: Option<Vec<u8>>, gnu: Option<Vec<u8>>, what: &str) -> Result<Option<Vec<u8>>, String> {
    match (pax, gnu) {
        (Some(pax), Some(gnu)) if pax != gnu => {
            Err(format!("its {what} is given twice with different values"))
        }
        (pax, gnu) => Ok(pax.or(gnu)),
    }
}

fn id(value: u64, what: &str) -> Result<u32, String> {
    u32::try_from(value)
        .ok()
        .filter(|_| value <= MAX_ID)
        .ok_or_else(|| format!("the {what} id {value} is out of range"))
}

fn kind(flag: u8, path: &[u8], major: u32, minor: u32) -> Result<Kind, String> {
    let slash = path.ends_with(b"/") || path.ends_with(b"/.") || path == b".";
    match flag {
        // Before ustar a directory was a file whose name ends in a slash.
        0 if path.ends_with(b"/") => Ok(Kind::Directory),
        0 | b'0'..=b'4' | b'6' | b'7' | b'S' if slash => {
            Err("its name ends with a slash, but it is not a directory".into())
        }
        0 | b'0' | b'7' | b'S' => Ok(Kind::File),
        b'1' => Ok(Kind::Hardlink),
        b'2' => Ok(Kind::Symlink),
        b'3' => Ok(Kind::Character { major, minor }),
        b'4' => Ok(Kind::Block { major, minor }),
        b'5' => Ok(Kind::Directory),
        b'6' => Ok(Kind::Fifo),
        other => Err(format!("entries of type {:?} are not supported", char::from(other))),
    }
}

/// A name of GNU's. Where its end is not marked, some programs read on in what fills the block.
fn until_nul(mut data: Vec<u8>) -> Result<Vec<u8>, String> {
    let end = data.iter().position(|byte| *byte == 0).ok_or("a long name is not terminated")?;
    data.truncate(end);
    Ok(data)
}
