//! Finds the entries of a layer's archive that, unpacked on top of an earlier layer, make it look like the whole.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::io::{self, BufRead, BufReader, Read};
use std::ops::Range;

use crate::unpack::{ArchiveReader, EntryKind, Limits};

/// A difference may have one part in this many of the archive's bytes. Its base keeps the files that it replaces.
const MAX_SHARE: u64 = 4;
const BUFFER: usize = 256 << 10;

/// Reads an archive from its start, each time that it is called.
pub(super) type Open<'a> = &'a dyn Fn() -> Option<Box<dyn Read + Send>>;

/// An entry of an archive.
struct Member {
    /// Without a slash at its end.
    path: Vec<u8>,
    kind: EntryKind,
    link: Vec<u8>,
    /// With its headers and padding.
    bytes: Range<u64>,
}

/// The parts of `new` that have changed or been added since `base`, with their directories. `None` if the layer has to be
/// unpacked whole: layers know nothing of what lies below them, so a delta cannot take away anything of its base.
pub(super) fn find(base: Open<'_>, new: Open<'_>, limits: &Limits) -> Option<Vec<Range<u64>>> {
    let members = list(new()?, limits)?;
    let mut before = list(base()?, limits)?.into_iter().peekable();
    let mut base = BufReader::with_capacity(BUFFER, base()?);
    let mut new = BufReader::with_capacity(BUFFER, new()?);
    let mut changed = Vec::new();
    // Builds write entries in one order.
    for member in &members {
        let old = before.next_if(|old| old.path == member.path && old.kind == member.kind);
        let old = base.by_ref().take(old.map_or(0, |old| length(&old.bytes)));
        if !is_same(old, new.by_ref().take(length(&member.bytes))).ok()? {
            changed.push(member);
        }
    }
    let parts = with_directories(&members, &changed).filter(|_| before.peek().is_none())?;
    (parts.iter().map(length).sum::<u64>() <= members.last()?.bytes.end / MAX_SHARE).then_some(parts)
}

/// `None` if the `changed` entries depend on any other than their directories.
fn with_directories(members: &[Member], changed: &[&Member]) -> Option<Vec<Range<u64>>> {
    let kinds: HashMap<&[u8], EntryKind> =
        members.iter().map(|member| (&member.path[..], member.kind)).collect();
    let mut needed: HashSet<&[u8]> = HashSet::new();
    for Member { path, .. } in changed {
        let parents = (0..path.len()).filter(|at| path[*at] == b'/').map(|slash| &path[..slash]);
        let is_whiteout = path.split(|byte| *byte == b'/').any(|name| name.starts_with(b".wh."));
        if is_whiteout || parents.clone().any(|parent| kinds.get(parent) != Some(&EntryKind::Directory)) {
            return None;
        }
        needed.extend(parents.chain([&path[..]]));
    }
    let mut links = members.iter().filter(|member| member.kind == EntryKind::Hardlink);
    let splits_link = links.any(|link| needed.contains(&link.path[..]) || needed.contains(&link.link[..]));
    let repeats_path = kinds.len() < members.len();
    let parts = members.iter().filter(|member| needed.contains(&member.path[..]));
    (!splits_link && !repeats_path).then(|| parts.map(|member| member.bytes.clone()).collect())
}

fn list(archive: impl Read, limits: &Limits) -> Option<Vec<Member>> {
    // What is left of the limit tells how much has been read.
    let mut reader = ArchiveReader::new(BufReader::with_capacity(BUFFER, archive).take(u64::MAX), limits);
    let mut members: Vec<Member> = Vec::new();
    while let Some(mut entry) = reader.next_entry().ok()? {
        let (source, rest) = reader.rest();
        let bytes = members.last().map_or(0, |last| last.bytes.end)..u64::MAX - source.limit() + rest;
        if members.len() as u64 >= limits.entries || bytes.end > limits.total_bytes {
            return None;
        }
        entry.path.pop_if(|byte| *byte == b'/');
        members.push(Member { path: entry.path, kind: entry.kind, link: entry.link, bytes });
    }
    Some(members)
}

/// Reads both to their ends.
fn is_same(mut one: impl BufRead, mut other: impl BufRead) -> io::Result<bool> {
    loop {
        let left = one.fill_buf()?;
        let right = other.fill_buf()?;
        let common = left.len().min(right.len());
        if left.is_empty() && right.is_empty() {
            return Ok(true);
        }
        if common == 0 || left[..common] != right[..common] {
            return io::copy(&mut one.chain(other), &mut io::sink()).map(|_| false);
        }
        one.consume(common);
        other.consume(common);
    }
}

pub(super) fn length(range: &Range<u64>) -> u64 {
    range.end - range.start
}
