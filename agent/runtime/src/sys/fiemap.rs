//! `FS_IOC_FIEMAP`: where on its disk a file has its data.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

use super::checked;

/// `_IOWR('f', 11, struct fiemap)`.
const FIEMAP: libc::Ioctl = 0xc020_660b_u32 as libc::Ioctl;
/// `FIEMAP_FLAG_SYNC`.
const SYNC: u32 = 1;
const BATCH: u32 = 256;

/// `struct fiemap_extent`.
#[repr(C)]
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Extent {
    pub logical: u64,
    pub physical: u64,
    pub length: u64,
    reserved: [u64; 2],
    pub flags: u32,
    padding: [u32; 3],
}

/// `struct fiemap`, with room for its answer.
#[repr(C)]
struct Request {
    start: u64,
    length: u64,
    flags: u32,
    mapped: u32,
    capacity: u32,
    reserved: u32,
    extents: [Extent; BATCH as usize],
}

/// The next few extents from the byte `start` on. What the file has only in memory is written first.
pub(crate) fn read(file: BorrowedFd<'_>, start: u64) -> io::Result<Vec<Extent>> {
    let mut request = Request {
        start,
        length: u64::MAX - start,
        flags: SYNC,
        mapped: 0,
        capacity: BATCH,
        reserved: 0,
        extents: [Extent::default(); BATCH as usize],
    };
    // SAFETY: `Request` is a `struct fiemap` (repr(C), 32 bytes) that is followed by `capacity` extents of 56 bytes. The
    // kernel writes no more than those, and only during the call.
    checked(unsafe { libc::ioctl(file.as_raw_fd(), FIEMAP, std::ptr::from_mut(&mut request)) }.into())?;

    Ok(request.extents.into_iter().take(request.mapped as usize).collect())
}
