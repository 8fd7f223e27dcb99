//! Every call that only one family of operating systems has. `unix.rs` and `windows.rs` have the same functions.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

/// What archives and change detection need to know about a file.
#[derive(Debug, Default)]
pub struct Attributes {
    /// The type and the permissions, as in `st_mode`.
    pub mode: u32,
    /// The owner.
    pub uid: u32,
    /// The group.
    pub gid: u32,
    /// When the content last changed, in nanoseconds since 1970.
    pub modified_ns: i64,
}

/// What differs once a file has been changed or replaced.
pub(crate) struct Version {
    pub(crate) inode: u64,
    /// When the content or an attribute last changed, in nanoseconds since 1970.
    pub(crate) changed_ns: i64,
}
