//! Reads raft-engine's files before raft-engine does, and refuses damage.
//!
//! raft-engine has two ways to recover. `AbsoluteConsistency` refuses every
//! irregularity, and a killed process always leaves one: the last file is
//! allocated ahead and ends in zeros, after a power cut maybe in half a write.
//! `TolerateTailCorruption` accepts those, but cuts the last file off at the
//! *first* bad byte: damage in its middle would silently take every later entry
//! along. It also skips over a missing file without a word. So this scan decides
//! first, by reading, and changes nothing:
//!
//! * only the last file may end in something unreadable, and only the *tail*: no
//!   readable batch may follow it (one write is under way at a time, so a torn
//!   one has none behind it), and it must lie beyond what is known to have been
//!   synced ([`Position`], kept beside the log);
//! * everything else must be whole: every checksum, every file number.
//!
//! A last file without a whole header was begun on a full disk. It is removed: raft-engine would go on with it in its
//! older format.
//!
//! The format (version 2 of raft-engine's, alignment 0), numbers big endian unless said. Version 1 has no alignment, and
//! the file's number is not in its checksums:
//!
//! ```text
//!   file  = magic (53 bytes) | version u64 | alignment u64 | batch*
//!   batch = length u64 << 8 | compression u8,  offset of items u64
//!         | entries, crc32 (little endian)          (absent when there are none)
//!         | items,   crc32 ^ file number (little endian)
//! ```

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::position::Position;
use crate::log_store::LogError;

const MAGIC: &[u8] = b"RAFT-LOG-FILE-HEADER-9986AB3E47F320B394C8E84916EB0ED5";
const BATCH_HEADER: usize = 16;
const CHECKSUM: usize = 4;

/// Looks at all files of the log in `log`, which belongs to the log store in `directory`.
///
/// # Errors
/// [`LogError::Damaged`] names the file and the place.
pub(super) fn check(directory: &Path, log: &Path, synced: Option<Position>) -> Result<(), LogError> {
    let appended = files(log, ".raftlog")?;
    check_sequence(directory, log, &appended, synced, ".raftlog")?;
    let rewritten = files(log, ".rewrite")?;
    check_sequence(directory, log, &rewritten, None, ".rewrite")
}

/// Removes what was only begun, after [`check`] has found nothing wrong.
pub(super) fn remove_begun(log: &Path) -> Result<(), LogError> {
    for ending in [".raftlog", ".rewrite"] {
        let Some((_, path)) = files(log, ending)?.pop_last() else { continue };
        let bytes = fs::read(&path).map_err(|error| LogError::read(&path, error))?;
        if header(0, &bytes).is_none() {
            tracing::warn!(file = %path.display(), "removing an incomplete log file");
            fs::remove_file(&path).map_err(|error| LogError::write(&path, error))?;
        }
    }
    Ok(())
}

/// The files with this ending by number.
fn files(log: &Path, ending: &str) -> Result<BTreeMap<u64, PathBuf>, LogError> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(log).map_err(|error| LogError::read(log, error))? {
        let path = entry.map_err(|error| LogError::read(log, error))?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if let Some(number) = name.strip_suffix(ending).and_then(|digits| digits.parse().ok()) {
            found.insert(number, path);
        }
    }
    Ok(found)
}

fn check_sequence(
    directory: &Path,
    log: &Path,
    files: &BTreeMap<u64, PathBuf>,
    synced: Option<Position>,
    ending: &str,
) -> Result<(), LogError> {
    let newest = files.last_key_value().map_or(0, |(&number, _)| number);
    let oldest = files.first_key_value().map_or(1, |(&number, _)| number);
    let expected = newest.max(synced.map_or(0, |synced| synced.file));
    if let Some(missing) = (oldest..=expected).find(|number| !files.contains_key(number)) {
        let file = log.join(format!("{missing:016}{ending}"));
        return Err(LogError::damaged(directory, &file, "the file is missing"));
    }
    for (&number, path) in files {
        let bytes = fs::read(path).map_err(|error| LogError::read(path, error))?;
        let known = synced.filter(|synced| synced.file == number).map_or(0, |synced| synced.offset);
        let damaged = |what: String| Err(LogError::damaged(directory, path, what));
        let broken = broken_at(number, &bytes);
        let readable = to_u64(broken.unwrap_or(bytes.len()));
        if readable < known {
            return damaged(format!(
                "it is readable up to byte {readable}, but entries up to byte {known} were confirmed"
            ));
        }
        match broken {
            None => {}
            Some(place) if number < newest || readable_after(number, &bytes, place) => {
                return damaged(format!(
                    "the record at byte {place} does not match its checksum, and is not the last write"
                ));
            }
            Some(place) => report_tail(path, &bytes, place),
        }
    }
    Ok(())
}

/// Where the file stops being readable, if it does before its end.
fn broken_at(number: u64, bytes: &[u8]) -> Option<usize> {
    let Some((mut place, signature)) = header(number, bytes) else { return Some(0) };
    while place < bytes.len() {
        match batch(signature, bytes, place) {
            Some(length) => place += length,
            None => return Some(place),
        }
    }
    None
}

/// Length of the file's header, and what its number makes of the checksums; `None` if it has no whole one.
fn header(number: u64, bytes: &[u8]) -> Option<(usize, u32)> {
    let version = u64_at(bytes, MAGIC.len()).filter(|_| bytes.starts_with(MAGIC))?;
    match version {
        1 => Some((MAGIC.len() + 8, 0)),
        2 if u64_at(bytes, MAGIC.len() + 8) == Some(0) => Some((MAGIC.len() + 16, signature(number))),
        _ => None,
    }
}

/// Length of the intact batch at `place`, if there is one.
fn batch(signature: u32, bytes: &[u8], place: usize) -> Option<usize> {
    let (length, items) = batch_header(bytes, place)?;
    let batch = &bytes[place..place + length];
    let entries = &batch[BATCH_HEADER..items];
    ((entries.is_empty() || is_whole(entries, 0)) && is_whole(&batch[items..], signature)).then_some(length)
}

/// Length and offset of the items, if the 16 bytes at `place` could begin a batch.
fn batch_header(bytes: &[u8], place: usize) -> Option<(usize, usize)> {
    let first = u64_at(bytes, place)?;
    let items = usize::try_from(u64_at(bytes, place + 8)?).ok()?;
    let length = usize::try_from(first >> 8).ok()?;
    let fits = length <= bytes.len() - place && items >= BATCH_HEADER && items + CHECKSUM < length;
    (fits && first & 0xff <= 1).then_some((length, items))
}

/// The last four bytes are the checksum of those before.
fn is_whole(block: &[u8], signature: u32) -> bool {
    match block.split_last_chunk::<CHECKSUM>() {
        Some((content, checksum)) if !content.is_empty() => {
            crc32fast::hash(content) ^ signature == u32::from_le_bytes(*checksum)
        }
        _ => false,
    }
}

/// Whether an intact batch begins anywhere behind `place`, whatever the header says.
fn readable_after(number: u64, bytes: &[u8], place: usize) -> bool {
    (place + 1..zeros_begin(bytes))
        .any(|place| [0, signature(number)].iter().any(|one| batch(*one, bytes, place).is_some()))
}

/// Where the trailing zeros begin. They are megabytes that were allocated ahead, and no batch can start in them.
fn zeros_begin(bytes: &[u8]) -> usize {
    let mut rest = bytes;
    while let Some(shorter) = rest.strip_suffix(&[0; 4096]) {
        rest = shorter;
    }
    rest.iter().rposition(|&byte| byte != 0).map_or(0, |last| last + 1)
}

/// The value that a file's number mixes into its checksums.
fn signature(number: u64) -> u32 {
    let low = number.to_le_bytes();
    u32::from_le_bytes([low[0], low[1], low[2], low[3]])
}

fn report_tail(path: &Path, bytes: &[u8], place: usize) {
    // Every killed process leaves zeros.
    if place < zeros_begin(bytes) {
        let file = path.display();
        tracing::warn!(%file, at = place, "discarding a torn last write, which was never acknowledged");
    }
}

fn u64_at(bytes: &[u8], place: usize) -> Option<u64> {
    let end = place.checked_add(8)?;
    Some(u64::from_be_bytes(bytes.get(place..end)?.try_into().ok()?))
}

fn to_u64(place: usize) -> u64 {
    u64::try_from(place).unwrap_or(u64::MAX)
}
