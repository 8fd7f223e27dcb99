//! Every call that only one family of operating systems has. A port adds a file with the functions of `unix.rs`.

#[cfg(unix)]
mod unix;

#[cfg(unix)]
pub(crate) use unix::*;
