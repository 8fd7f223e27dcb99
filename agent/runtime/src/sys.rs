//! System calls that neither rustix nor nix wraps safely.
//!
//! One function is one system call, with the kernel's own meaning and errors. Deliberately absent: decisions,
//! retries, and anything the two crates already offer.

pub(crate) mod bpf;
pub(crate) mod descriptor;
pub(crate) mod fiemap;
pub(crate) mod landlock;
pub(crate) mod link;
pub(crate) mod memory;
pub(crate) mod mount;
pub(crate) mod packet;
pub(crate) mod quota;
pub(crate) mod seccomp;
pub(crate) mod signal;
pub(crate) mod task;
pub(crate) mod tun;

use std::io;
use std::os::fd::OwnedFd;

/// Turns the result of a raw call into `Ok(value)` or the current `errno`.
fn checked(result: libc::c_long) -> io::Result<libc::c_long> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

/// Longest file read.
const MAX_FILE_BYTES: usize = 4 << 20;

/// The text of `file`, up to four mebibytes.
pub(crate) fn read_text(file: &OwnedFd) -> io::Result<String> {
    let mut text = Vec::new();
    let mut buffer = [0_u8; 16 << 10];
    loop {
        match rustix::io::read(file, &mut buffer)? {
            0 => break,
            count => text.extend_from_slice(&buffer[..count]),
        }
        if text.len() > MAX_FILE_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
    }
    Ok(String::from_utf8_lossy(&text).into_owned())
}
