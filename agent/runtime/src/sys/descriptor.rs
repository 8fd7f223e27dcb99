//! Closing descriptors in bulk and ending without clean-up.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};

use super::checked;

/// `close_range(2)`: closes every descriptor from `first` to `last`, both included.
///
/// Only for a process about to execute another program, or one that has just begun: every Rust owner of such a
/// descriptor is left with a number that means nothing. The caller must not run destructors of such owners afterwards.
pub(crate) fn close_range(first: u32, last: u32) -> io::Result<()> {
    if first > last {
        return Ok(());
    }
    // SAFETY: no memory is passed. Descriptors owned elsewhere in this process become invalid; every caller
    // (a child before execve or exit) leaves by execve or `exit`, never by returning into code that owns them,
    // or is the first line of a `main`, before which nothing owns any.
    checked(unsafe { libc::syscall(libc::SYS_close_range, first, last, 0) }).map(drop)
}

/// Closes every descriptor from `first` up but those `kept`. The same is asked of the caller.
pub(crate) fn close_all_but(first: u32, kept: impl IntoIterator<Item = RawFd>) -> io::Result<()> {
    let mut kept: Vec<u32> =
        kept.into_iter().map(RawFd::unsigned_abs).filter(|number| *number >= first).collect();
    kept.sort_unstable();
    let mut from = first;
    for number in kept {
        close_range(from, number.saturating_sub(1))?;
        from = number.saturating_add(1);
    }
    close_range(from, u32::MAX)
}

/// `dup3(2)`: makes `old` a descriptor of what `new` is one of. Its owner goes on with it.
pub(crate) fn replace(old: BorrowedFd<'_>, new: BorrowedFd<'_>) -> io::Result<()> {
    // SAFETY: no memory is passed, both descriptors are open, and `old` is open afterwards, so its owner still owns it.
    let done = unsafe { libc::dup3(new.as_raw_fd(), old.as_raw_fd(), libc::O_CLOEXEC) };
    checked(done.into()).map(drop)
}

/// `_exit(2)`: ends the process at once, without destructors, hooks or flushing.
pub(crate) fn exit(code: i32) -> ! {
    // SAFETY: _exit takes a plain integer and does not return.
    unsafe { libc::_exit(code) }
}
