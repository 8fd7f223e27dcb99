//! Where on its disk a file has its data. Two files of one file system are equal wherever they have the same blocks.

use std::io;
use std::os::fd::BorrowedFd;

use crate::sys::fiemap;

/// `FIEMAP_EXTENT_LAST`.
const LAST: u32 = 0x1;
/// `FIEMAP_EXTENT_UNWRITTEN`: the blocks are reserved, and read as zeros.
const UNWRITTEN: u32 = 0x800;
/// `FIEMAP_EXTENT_MERGED` and `FIEMAP_EXTENT_SHARED`. All other flags make the address worthless, as for compressed data.
const HARMLESS: u32 = LAST | 0x1000 | 0x2000;

/// A part of a file that is no hole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    /// Where the extent begins in the file.
    pub start: u64,
    /// The byte after its last one. The last block may reach past the end of the file.
    pub end: u64,
    /// Where the extent begins on the disk; `None` if the file system cannot tell.
    pub address: Option<u64>,
}

/// The extents of a file, in order. What the file has only in memory is written first.
///
/// # Errors
/// `EOPNOTSUPP` on a file system without extents.
pub fn of(file: BorrowedFd<'_>) -> io::Result<Vec<Extent>> {
    let mut extents = Vec::new();
    let mut position = 0;
    loop {
        let batch = fiemap::read(file, position)?;
        for found in &batch {
            let start = found.logical.max(position);
            let end = found.logical.saturating_add(found.length);
            let is_plain = found.flags & !HARMLESS == 0;
            let address = is_plain.then(|| found.physical + (start - found.logical));

            if found.flags & UNWRITTEN == 0 && start < end {
                extents.push(Extent { start, end, address });
            }
            position = position.max(end);
        }

        if batch.last().is_none_or(|last| last.flags & LAST != 0) {
            return Ok(extents);
        }
    }
}
