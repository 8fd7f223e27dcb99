//! Where two versions of a file differ, and copying those parts. Versions that were cloned from each other share all blocks
//! that were not written since, so nothing has to be read to compare them.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;

use agent_runtime::extents::{self, Extent};
use rustix::fs::{FallocateFlags, SeekFrom};
use rustix::io::Errno;

const BLOCK_BYTES: u64 = 4096;
/// Writers of a file wait while a part of it is cloned.
const MAX_CLONED_AT_ONCE: u64 = 32 << 20;

/// A part of a file that has to be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Edit {
    pub(super) start: u64,
    pub(super) end: u64,
    pub(super) is_hole: bool,
}

/// What makes `old` equal to `new`, once it has the length `length`. Both are on one file system.
pub(super) fn edits(old: Option<&File>, new: &File, length: u64) -> io::Result<Vec<Edit>> {
    let after = extents::of(new.as_fd())?;
    let Some(old) = old else { return Ok(compare(&[], &after, length, length)) };

    let old_length = old.metadata()?.len();
    // What follows the end of a file in its last block is not to be relied on.
    let trusted =
        if old_length == length { length } else { old_length.min(length) / BLOCK_BYTES * BLOCK_BYTES };
    Ok(compare(&extents::of(old.as_fd())?, &after, length, trusted))
}

/// Equal addresses count only before the byte `trusted`.
fn compare(old: &[Extent], new: &[Extent], length: u64, trusted: u64) -> Vec<Edit> {
    let mut borders: Vec<u64> = old.iter().chain(new).flat_map(|extent| [extent.start, extent.end]).collect();
    borders.extend([trusted, length]);
    borders.retain(|border| *border <= length);
    borders.sort_unstable();
    borders.dedup();

    let mut edits: Vec<Edit> = Vec::new();
    for &[start, end] in borders.array_windows() {
        let before = extent_at(old, start);
        let after = extent_at(new, start);
        let address = |extent: &Extent| Some(extent.address? + (start - extent.start));
        let is_same = match (before, after) {
            (None, None) => true,
            (Some(before), Some(after)) => {
                end <= trusted && address(before).is_some() && address(before) == address(after)
            }
            _ => false,
        };
        if is_same {
            continue;
        }

        let is_hole = after.is_none();
        match edits.last_mut() {
            Some(last) if last.end == start && last.is_hole == is_hole => last.end = end,
            _ => edits.push(Edit { start, end, is_hole }),
        }
    }
    edits
}

fn extent_at(extents: &[Extent], position: u64) -> Option<&Extent> {
    let next = extents.partition_point(|extent| extent.end <= position);
    extents.get(next).filter(|extent| extent.start <= position)
}

pub(super) fn punch_hole(file: &File, start: u64, end: u64) -> io::Result<()> {
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    Ok(rustix::fs::fallocate(file, flags, start, end.saturating_sub(start))?)
}

/// Makes `to` equal to `from`, by sharing the blocks in which they differ.
pub(super) fn clone_changes(from: &File, to: &File) -> io::Result<()> {
    let length = from.metadata()?.len();
    let edits = edits(Some(to), from, length)?;

    to.set_len(length)?;
    for Edit { start, end, is_hole } in edits {
        if is_hole {
            punch_hole(to, start, end)?;
        } else {
            copy_range(from, start, end, to, 0)?;
        }
    }
    Ok(())
}

/// Copies the first `length` bytes of a file to the byte `offset` of another, which has nothing there. Holes stay holes.
pub(crate) fn copy_sparse(from: &File, length: u64, to: &File, offset: u64) -> io::Result<()> {
    let mut position = 0;
    while position < length {
        let start = match rustix::fs::seek(from, SeekFrom::Data(position)) {
            Err(Errno::NXIO) => break,
            found => found?,
        };
        position = rustix::fs::seek(from, SeekFrom::Hole(start))?;
        copy_range(from, start, position.min(length), to, offset)?;
    }
    Ok(())
}

/// The kernel shares the blocks where it can, and copies them elsewhere. It ends early if the file has shrunk.
fn copy_range(from: &File, mut start: u64, end: u64, to: &File, offset: u64) -> io::Result<()> {
    while start < end {
        let count = usize::try_from((end - start).min(MAX_CLONED_AT_ONCE)).unwrap_or(usize::MAX);
        let mut target = offset + start;
        if rustix::fs::copy_file_range(from, Some(&mut start), to, Some(&mut target), count)? == 0 {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn extent(start: u64, end: u64, address: u64) -> Extent {
        Extent { start, end, address: Some(address) }
    }

    fn ranges(old: &[Extent], new: &[Extent], length: u64, trusted: u64) -> Vec<(u64, u64, bool)> {
        compare(old, new, length, trusted).iter().map(|edit| (edit.start, edit.end, edit.is_hole)).collect()
    }

    #[test]
    fn only_what_has_other_blocks_differs() {
        let old = [extent(0, 100, 1000)];
        let new = [extent(0, 10, 1000), extent(10, 20, 7000), extent(20, 30, 9000), extent(30, 60, 1030)];

        assert_eq!(ranges(&old, &old, 100, 100), []);
        assert_eq!(ranges(&old, &new, 100, 100), [(10, 30, false), (60, 100, true)]);
        assert_eq!(ranges(&[], &old, 95, 95), [(0, 95, false)]);
    }

    #[test]
    fn an_address_that_is_unknown_or_at_a_former_end_proves_nothing() {
        let compressed = [Extent { start: 0, end: 50, address: None }];
        assert_eq!(ranges(&compressed, &compressed, 50, 50), [(0, 50, false)]);

        let plain = [extent(0, 100, 1000)];
        assert_eq!(ranges(&plain, &plain, 95, 80), [(80, 95, false)]);
    }
}
