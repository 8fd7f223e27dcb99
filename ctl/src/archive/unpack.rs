//! From an archive to files of this machine. The archive holds what a container says, so it counts as hostile: nothing
//! is created outside the directory that was asked for, and no link on the way is followed. Devices are left out, and
//! setuid bits unless owners are kept.

#[cfg_attr(unix, path = "unpack/unix.rs")]
#[cfg_attr(windows, path = "unpack/windows.rs")]
mod system;

use std::collections::HashSet;
use std::fs::File;
use std::hash::BuildHasher as _;
use std::io::{self, Read};
use std::path::Path;

use pax::Timespec;
use safe_text::printable_path;
use tar::{Entry, EntryType};

use super::{Copied, holes};

/// Runs of zeros of this length become holes.
const HOLE: usize = 4096;

const LINKED_PARENT: &str = "a parent directory is a symbolic link, which is not followed";

/// What of the archive is kept beside the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keep {
    /// Modes and times; everything belongs to whoever copies.
    Modes,
    /// Owners too, and setuid bits.
    Owners,
}

/// Unpacks one archive.
#[derive(Debug)]
pub struct Unpacker {
    base: system::Base,
    /// What takes the place of the first part of each name; empty: nothing does.
    name: Vec<u8>,
    #[cfg(unix)]
    keep: Keep,
    /// Of directories, to be set once nothing is added to them any more.
    #[cfg(unix)]
    times: Vec<(Vec<u8>, Timespec)>,
    /// Hashes of the names so far, in lower case.
    folded_names: HashSet<u64>,
    /// What was done, also after an error.
    pub copied: Copied,
}

impl Unpacker {
    /// Unpacks into `directory`, which must exist, what the archive calls `<anything>/…` as `name/…`.
    pub fn new(directory: &Path, name: &[u8], keep: Keep) -> io::Result<Self> {
        if cfg!(windows) && keep == Keep::Owners {
            return Err(io::Error::other("files on Windows cannot keep their owners; leave out --archive"));
        }
        let base = system::open_base(directory).map_err(|error| super::pack::named(directory, &error))?;
        Ok(Self {
            base,
            name: name.to_vec(),
            #[cfg(unix)]
            keep,
            #[cfg(unix)]
            times: Vec::new(),
            folded_names: HashSet::new(),
            copied: Copied::default(),
        })
    }

    /// Does it.
    ///
    /// # Errors
    /// With the name of the entry that failed; those before it are there.
    pub fn run(&mut self, source: impl Read) -> io::Result<()> {
        let mut archive = tar::Archive::new(source);
        for entry in archive.entries()? {
            let mut entry = entry?;
            let holes = of_holes(&mut entry)?;
            let given = match &holes {
                Some((name, _)) => name.clone(),
                None => entry.path_bytes().into_owned(),
            };
            let path = self.renamed(&given)?;
            if path.is_empty() {
                continue;
            }
            let real_size = holes.map(|(_, size)| size);
            let size = real_size.unwrap_or(entry.size());
            self.check_case(&path).and_then(|()| self.entry(&path, &mut entry, real_size)).map_err(
                |error| io::Error::new(error.kind(), format!("{}: {error}", printable_path(&path))),
            )?;
            self.copied.entries += 1;
            self.copied.bytes += size;
        }
        #[cfg(unix)]
        for (path, time) in std::mem::take(&mut self.times).into_iter().rev() {
            self.set_directory_time(&path, time)?;
        }
        Ok(())
    }

    /// A name of the archive with its first part exchanged, or refused.
    fn renamed(&self, given: &[u8]) -> io::Result<Vec<u8>> {
        let mut parts = given.split(|byte| *byte == b'/').filter(|part| !matches!(*part, b"" | b"."));
        parts.next();
        let mut path = self.name.clone();
        for part in parts {
            if part == b".." || part.contains(&0) {
                return Err(io::Error::other(format!(
                    "the archive contains the unsafe path {}",
                    printable_path(given)
                )));
            }
            if !path.is_empty() {
                path.push(b'/');
            }
            path.extend_from_slice(part);
        }
        Ok(path)
    }

    /// Refuses to overwrite an earlier entry whose name differs only in case, as Windows and macOS would.
    fn check_case(&mut self, path: &[u8]) -> io::Result<()> {
        if cfg!(target_os = "linux") {
            return Ok(());
        }
        let folded = self.folded_names.hasher().hash_one(String::from_utf8_lossy(path).to_lowercase());
        if !self.folded_names.insert(folded) && self.exists(path) {
            return Err(io::Error::other(
                "another name differs from it only in case, and this disk cannot tell them apart; copy to - for a tar archive",
            ));
        }
        Ok(())
    }

    fn skip(&mut self, path: &[u8], kind: EntryType) {
        let what = match kind {
            EntryType::Char | EntryType::Block => "is a device".to_owned(),
            EntryType::Symlink => "is a symbolic link".to_owned(),
            EntryType::Fifo => "is a named pipe".to_owned(),
            other => format!("has the unknown type {other:?}"),
        };
        self.copied.note(format!("{} {what}: skipped", printable_path(path)));
    }
}

#[cfg(unix)]
fn split(path: &[u8]) -> (&[u8], &[u8]) {
    match path.iter().rposition(|byte| *byte == b'/') {
        Some(slash) => (path.get(..slash).unwrap_or_default(), path.get(slash + 1..).unwrap_or_default()),
        None => (&[], path),
    }
}

/// Writes the data of an entry; `real_size` is that of a file that comes without its holes.
fn write_content(file: &File, entry: &mut Entry<'_, impl Read>, real_size: Option<u64>) -> io::Result<()> {
    let Some(size) = real_size else { return file.set_len(write_data(file, entry, 0)?) };
    for (place, length) in holes::read_list(entry, size)? {
        if write_data(file, entry.take(length), place)? < length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    file.set_len(size)
}

/// Writes data to its place, but for blocks of zeros; answers how much there was.
fn write_data(file: &File, mut data: impl Read, place: u64) -> io::Result<u64> {
    let mut buffer = vec![0; 64 * 1024];
    let mut length = 0;
    loop {
        let count = data.read(&mut buffer)?;
        if count == 0 {
            return Ok(length);
        }
        for block in buffer.get(..count).unwrap_or_default().chunks(HOLE) {
            if block.iter().any(|byte| *byte != 0) {
                write_at(file, block, place + length)?;
            }
            length += block.len() as u64;
        }
    }
}

/// Name and length of a file that is written without its holes.
fn of_holes(entry: &mut Entry<'_, impl Read>) -> io::Result<Option<(Vec<u8>, u64)>> {
    let mut name = None;
    let mut size = None;
    for record in entry.pax_extensions()?.into_iter().flatten() {
        let record = record?;
        match record.key_bytes() {
            b"GNU.sparse.name" => name = Some(record.value_bytes().to_vec()),
            b"GNU.sparse.realsize" => size = record.value().ok().and_then(|text| text.parse().ok()),
            _ => {}
        }
    }
    Ok(name.zip(size))
}

#[cfg(unix)]
fn write_at(file: &File, bytes: &[u8], at: u64) -> io::Result<()> {
    std::os::unix::fs::FileExt::write_all_at(file, bytes, at)
}

#[cfg(windows)]
fn write_at(mut file: &File, bytes: &[u8], at: u64) -> io::Result<()> {
    io::Seek::seek(&mut file, io::SeekFrom::Start(at))?;
    io::Write::write_all(&mut file, bytes)
}

/// The time of an entry, with its fraction where a PAX record has one.
fn modified(entry: &mut Entry<'_, impl Read>) -> io::Result<Timespec> {
    let mut seconds = i64::try_from(entry.header().mtime()?).unwrap_or(0);
    let mut nanoseconds = 0;
    for record in entry.pax_extensions()?.into_iter().flatten() {
        let record = record?;
        if record.key_bytes() == b"mtime"
            && let Ok(text) = record.value()
            && let Some((whole, fraction)) = text.split_once('.')
            && let Ok(whole) = whole.parse::<i64>()
        {
            let digits = fraction.bytes().chain(std::iter::repeat(b'0')).take(9);
            seconds = whole;
            nanoseconds =
                digits.fold(0, |sum: i32, digit| sum * 10 + i32::from(digit.saturating_sub(b'0').min(9)));
        }
    }
    Ok(pax::time(seconds, nanoseconds))
}
