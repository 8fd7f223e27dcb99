//! Our reader beside four others: GNU tar, busybox, Python's tarfile, and libarchive, which is what bsdtar reads with. On
//! every archive that ours takes, all have to see the same entries: names, kinds, owners, modes, times, sizes, links and
//! devices, and for the two that say it data and extended attributes. What ours refuses need not be compared.
//!
//! The archives are made from seeds (`differential/archives.rs`), so a failure names one number. All four judge every archive
//! (`differential/judges.rs`). GNU tar and busybox read many in a row, so where one ends is judged by the other two. busybox
//! knows fewer formats: archives with PAX headers are not compared with it, and where it ends with an error, what it listed
//! before has to be the same. Where a directory or a link has a size, or a file in PAX's format has holes, GNU tar skips another
//! length when it lists than when it unpacks: such archives are compared with the two libraries. Attributes under
//! keys that only libarchive knows (`LIBARCHIVE.xattr.`) are not compared; we drop them, as the others do.
//!
//! `make fuzz` searches on, led by what of the reader's code an archive reaches.

use std::cell::Cell;
use std::fmt;
use std::io::{self, BufRead, Read};

use super::archive::{Archive, Entry, Kind};
use super::name::Name;
use super::{Limits, UnpackError};

mod archives;
mod judges;
mod sparse;

pub(crate) use self::archives::{archive, mend};
use self::judges::View;

/// What the library reads of a file at most.
const MAX_SIZE: u64 = 1 << 20;

/// What our reader makes of an archive.
#[derive(Debug)]
struct Listing {
    lines: Vec<Line>,
    /// Where the data of the last entry ends.
    end: usize,
}

/// One entry in the words that all programs share.
#[derive(Debug)]
struct Line {
    kind: char,
    entry: Entry,
    checksum: u32,
}

/// Where another program sees something else.
#[derive(Debug)]
pub(crate) struct Difference {
    /// The archive, by its place among those that were compared.
    pub(crate) archive: usize,
    program: &'static str,
    ours: Vec<String>,
    theirs: Vec<String>,
}

impl fmt::Display for Difference {
    /// The first entry that is not the same. Names are in hexadecimal.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.ours.len().max(self.theirs.len());
        let differs = (0..entries).find(|at| self.ours.get(*at) != self.theirs.get(*at)).unwrap_or_default();
        let show = |lines: &[String]| lines.get(differs).cloned().unwrap_or_else(|| "nothing".to_owned());
        write!(f, "{} reads {:?}, we read {:?}", self.program, show(&self.theirs), show(&self.ours))
    }
}

/// Counts what is read, so that the end of an entry is known.
struct Counted<'a> {
    bytes: &'a [u8],
    taken: &'a Cell<usize>,
}

impl Read for Counted<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.bytes.read(buffer)?;
        self.taken.set(self.taken.get() + length);
        Ok(length)
    }
}

impl BufRead for Counted<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        Ok(self.bytes)
    }

    fn consume(&mut self, amount: usize) {
        self.bytes.consume(amount);
        self.taken.set(self.taken.get() + amount);
    }
}

fn read(bytes: &[u8]) -> Result<Listing, UnpackError> {
    let limits = Limits::default();
    let taken = Cell::new(0);
    let mut archive = Archive::new(Counted { bytes, taken: &taken }, &limits);
    let mut listing = Listing { lines: Vec::new(), end: 0 };
    while let Some(entry) = archive.next_entry()? {
        if Name::parse(&entry.path, &limits)?.is_root() && entry.kind != Kind::Directory {
            // As whoever writes it says.
            return Err(UnpackError::refused(&entry.path, "the root of a layer is a directory"));
        }
        let mut checksum = flate2::Crc::new();
        let mut end = 0;
        let hole = |length: u64| vec![0; usize::try_from(length).unwrap_or_default()];
        if entry.size > MAX_SIZE {
            return Err(UnpackError::refused(&entry.path, "nobody reads that much here"));
        }
        archive.copy_data::<UnpackError>(|place, piece| {
            checksum.update(&hole(place - end));
            checksum.update(piece);
            end = place + piece.len() as u64;
            Ok(())
        })?;
        checksum.update(&hole(entry.size - end));
        listing.end = taken.get().next_multiple_of(512);
        listing.lines.push(Line { kind: letter(entry.kind), entry, checksum: checksum.sum() });
    }
    Ok(listing)
}

fn letter(kind: Kind) -> char {
    match kind {
        Kind::File => '-',
        Kind::Directory => 'd',
        Kind::Symlink => 'l',
        Kind::Hardlink => 'h',
        Kind::Character { .. } => 'c',
        Kind::Block { .. } => 'b',
        Kind::Fifo => 'p',
    }
}

/// A path without what does not matter in it.
fn canonical(path: &[u8]) -> Vec<u8> {
    let parts: Vec<&[u8]> =
        path.split(|byte| *byte == b'/').filter(|part| !matches!(*part, b"" | b".")).collect();
    parts.join(&b'/')
}

impl Line {
    /// A line break in a name is one in busybox's list.
    fn breaks(&self) -> bool {
        self.entry.path.contains(&b'\n') || self.entry.link.contains(&b'\n')
    }

    fn link(&self) -> &[u8] {
        if matches!(self.kind, 'h' | 'l') { &self.entry.link } else { b"" }
    }

    fn device(&self) -> String {
        match self.entry.kind {
            Kind::Character { major, minor } | Kind::Block { major, minor } => format!("{major},{minor}"),
            _ => "-".to_owned(),
        }
    }

    /// As `judges.py` writes it.
    fn whole(&self) -> String {
        let Entry { mode, uid, gid, size, mtime, .. } = &self.entry;
        let mut xattrs: Vec<String> = self
            .entry
            .xattrs
            .iter()
            .map(|(name, value)| format!("{}={}", hex::encode(name), hex::encode(value)))
            .collect();
        xattrs.sort();
        format!(
            "{} {mode:o} {uid}:{gid} {size} {} {}.{:09} {}.{} {:08x} [{}]",
            self.kind,
            self.device(),
            mtime.0,
            mtime.1,
            hex::encode(canonical(&self.entry.path)),
            hex::encode(self.link()),
            self.checksum,
            xattrs.join(",")
        )
    }

    /// As GNU tar lists it, once read.
    fn gnu(&self) -> String {
        let Entry { mode, uid, gid, size, mtime, path, .. } = &self.entry;
        let path = hex::encode(canonical(path));
        let link = hex::encode(self.link());
        format!("{} {mode:o} {uid}:{gid} {size} {} {} {path}.{link}", self.kind, self.device(), mtime.0)
    }

    /// As busybox lists it, once read: without numbers of devices, and without a letter for hard links.
    fn busybox(&self) -> String {
        let Entry { mode, uid, gid, size, mtime, path, .. } = &self.entry;
        let kind = if self.kind == 'h' { '-' } else { self.kind };
        let arrow: &[u8] = if self.link().is_empty() { b"" } else { b" -> " };
        let name = hex::encode(canonical(&[&canonical(path), arrow, self.link()].concat()));
        format!("{kind} {mode:o} {uid}:{gid} {size} {} {name}", mtime.0)
    }
}

/// A program, what it said of each archive, and how a line of ours looks in its words.
type Judged = (&'static str, Vec<View>, fn(&Line) -> String);

/// Compares all programs on all archives; answers how many our reader took, and where another one differs. What ends within
/// its last block is left out: umoci writes such layers and Docker takes them, others fill up with zeros or complain.
pub(crate) fn compare(archives: &[Vec<u8>]) -> (usize, Vec<Difference>) {
    let taken: Vec<(usize, &[u8], Listing)> = archives
        .iter()
        .enumerate()
        .filter(|(_, bytes)| bytes.len().is_multiple_of(512))
        .filter_map(|(number, bytes)| Some((number, bytes.as_slice(), read(bytes).ok()?)))
        .collect();
    let row = judges::Row::of(taken.iter().map(|(_, bytes, listing)| {
        let end = if has_odd_sizes(bytes) { 0 } else { listing.end };
        (*bytes, end)
    }));
    let bytes: Vec<&[u8]> = taken.iter().map(|(_, bytes, _)| *bytes).collect();
    let [python, libarchive] = judges::by_library(&bytes);
    let views: [Judged; 4] = [
        ("tarfile", python, Line::whole),
        ("libarchive", libarchive, Line::whole),
        ("GNU tar", row.by_gnu_tar(), Line::gnu),
        ("busybox", row.by_busybox(), Line::busybox),
    ];
    let mut found = Vec::new();
    for (program, views, show) in views {
        for ((archive, bytes, listing), view) in taken.iter().zip(views) {
            let ours: Vec<String> = listing.lines.iter().map(show).collect();
            let is_told = match program {
                "busybox" => {
                    let is_beyond = is_beyond_busybox(bytes) || listing.lines.iter().any(Line::breaks);
                    !(is_beyond || has_odd_sizes(bytes))
                }
                "GNU tar" => !(has_odd_sizes(bytes) || has_blanks_behind_nul(bytes)),
                "libarchive" => !has_sized_link_of_unknown_version(bytes),
                _ => true,
            };
            let agrees = if view.gave_up { ours.starts_with(&view.lines) } else { ours == view.lines };
            if is_told && !agrees {
                found.push(Difference { archive: *archive, program, ours, theirs: view.lines });
            }
        }
    }
    (taken.len(), found)
}

/// Whether GNU tar may miss the next entry when it lists: behind what has a size and no data, and behind holes.
fn has_odd_sizes(archive: &[u8]) -> bool {
    let has_no_data = |block: &&[u8]| matches!(block.get(156), Some(b'1'..=b'6'));
    let has = |text: &[u8]| archive.windows(text.len()).any(|part| part == text);
    let has_record = has(b" size=");
    has(b" GNU.sparse.") || archive.chunks(512).filter(has_no_data).any(|block| has_record || has_size(block))
}

/// Whether a number is one NUL and then blanks. That is -1 to GNU tar, and 0 to Docker and the others.
fn has_blanks_behind_nul(archive: &[u8]) -> bool {
    let is_so = |field: &[u8]| matches!(field, [0, rest @ ..] if rest.iter().all(|byte| *byte == b' '));
    let numbers = [100..108, 108..116, 116..124, 124..136, 136..148, 329..337, 337..345];

    archive.chunks(512).any(|block| numbers.iter().any(|range| block.get(range.clone()).is_some_and(is_so)))
}

fn has_size(header: &[u8]) -> bool {
    let size = header.get(124..136).unwrap_or_default();
    size.iter().any(|byte| !matches!(byte, b'0' | b' ' | 0))
}

/// Whether libarchive reads data behind a hard link: it does if the header has a size and a ustar version other than `00`.
fn has_sized_link_of_unknown_version(archive: &[u8]) -> bool {
    archive.chunks(512).any(|block| {
        let is_unknown = block.get(257..263) == Some(b"ustar\0") && block.get(263..265) != Some(b"00");
        block.get(156) == Some(&b'1') && has_size(block) && is_unknown
    })
}

/// Whether busybox tells something else: of PAX headers it reads next to nothing, owners that have names it shows by those,
/// a whiteout with a target is a hard link to it, and a global header without a name counts as a block of zeros.
fn is_beyond_busybox(archive: &[u8]) -> bool {
    let is_header = |block: &&[u8]| block.get(257..262) == Some(b"ustar");
    let has_name = |block: &[u8], at: usize| block.get(at).is_some_and(|first| *first != 0);
    let is_beyond = |block: &[u8]| {
        let kind = block.get(156);
        let has_target = matches!(kind, Some(0 | b'0' | b'7')) && has_name(block, 157);
        let is_nameless_global = kind == Some(&b'g') && !has_name(block, 0);
        kind == Some(&b'x')
            || has_target
            || is_nameless_global
            || has_name(block, 265)
            || has_name(block, 297)
    };
    archive.chunks(512).filter(is_header).any(is_beyond)
}

/// Whether our reader takes an archive.
pub(crate) fn is_taken(archive: &[u8]) -> bool {
    read(archive).is_ok()
}

#[test]
fn whatever_our_reader_takes_looks_the_same_to_everybody() {
    let count: u64 = testkit::suite::sized(10_000, 100_000);
    let first = testkit::suite::seed();
    let part = |from: u64| {
        let mut taken = 0;
        let mut failures = Vec::new();
        for seeds in (from..from + count / 2).collect::<Vec<_>>().chunks(5000) {
            let archives: Vec<Vec<u8>> = seeds.iter().map(|seed| archive(*seed)).collect();
            let (some, found) = compare(&archives);
            taken += some;
            failures.extend(found.iter().map(|one| format!("seed {}: {one}", seeds[one.archive])));
        }
        (taken, failures)
    };
    let (taken, failures) = std::thread::scope(|scope| {
        let other = scope.spawn(|| part(first + count / 2));
        let (taken, failures) = part(first);
        let (more, others) = other.join().expect("no archive makes it panic");
        (taken + more, [failures, others].concat())
    });
    let some: Vec<&String> = failures.iter().take(20).collect();
    assert!(failures.is_empty(), "{} of {taken} are read differently: {some:#?}", failures.len());
    // Otherwise there was nothing to compare.
    assert!(taken as u64 > count / 4, "only {taken} archives were taken");
}

#[test]
fn global_headers_without_names_do_not_end_an_archive() {
    let mut builder = tar::Builder::new(Vec::new());
    for (kind, name) in [(b'g', &b""[..]), (b'g', b""), (b'0', b"file")] {
        let mut header = tar::Header::new_ustar();
        header.as_old_mut().name[..name.len()].copy_from_slice(name);
        header.set_entry_type(tar::EntryType::new(kind));
        header.set_cksum();
        builder.append(&header, io::empty()).unwrap();
    }
    let bytes = builder.into_inner().unwrap();
    assert_eq!(read(&bytes).unwrap().lines.len(), 1);
    let (_, differences) = compare(&[bytes]);
    assert!(differences.is_empty(), "{differences:?}");
}

#[test]
fn the_size_of_a_hard_link_hides_no_entry_whatever_the_ustar_version() {
    for version in [b"00", b"01", b"\0\0"] {
        let mut link = tar::Header::new_ustar();
        link.as_ustar_mut().unwrap().version = *version;
        link.set_entry_type(tar::EntryType::Link);
        link.set_size(1);
        let mut builder = tar::Builder::new(Vec::new());
        builder.append_link(&mut link, "link", "target").unwrap();
        builder.append_data(&mut tar::Header::new_ustar(), "file", io::empty()).unwrap();
        let bytes = builder.into_inner().unwrap();
        assert_eq!(read(&bytes).unwrap().lines.len(), 2);
        let (_, differences) = compare(&[bytes]);
        assert!(differences.is_empty(), "{version:?}: {differences:?}");
    }
}

#[test]
fn a_changed_archive_is_taken_again_once_it_is_mended() {
    let plain = |bytes: &Vec<u8>| bytes.starts_with(b"a\0") && is_taken(bytes);
    let mut bytes = (0..).map(archive).find(plain).expect("one of them begins with a file");
    bytes[0] = b'b';
    assert!(!is_taken(&bytes));
    mend(&mut bytes);
    assert!(is_taken(&bytes));
}
