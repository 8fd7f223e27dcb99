//! Switching network interfaces on, in the calling process's network namespace.

use std::io;
use std::os::fd::AsRawFd;

use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};

use super::checked;

/// Switches the loopback interface on.
pub(crate) fn loopback_up() -> io::Result<()> {
    up("lo")
}

/// Switches the interface of this name on.
pub(crate) fn up(name: &str) -> io::Result<()> {
    let socket = socket_with(AddressFamily::INET, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
    let mut request = request(name)?;
    request.ifr_ifru.ifru_flags = i16::try_from(libc::IFF_UP | libc::IFF_RUNNING).unwrap_or(0);
    // glibc and musl take it as different types.
    let set_flags = libc::Ioctl::from(u16::try_from(libc::SIOCSIFFLAGS).unwrap_or(0));
    // SAFETY: `request` is a whole `struct ifreq` with a NUL-terminated name and its flags set, which lives
    // through the call; SIOCSIFFLAGS only reads it. The descriptor is open for as long as `socket` lives.
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), set_flags, std::ptr::from_ref(&request)) };
    checked(result.into()).map(drop)
}

/// A request about the interface of this name, with nothing asked yet.
pub(super) fn request(name: &str) -> io::Result<libc::ifreq> {
    let mut request = libc::ifreq {
        ifr_name: [0; libc::IFNAMSIZ],
        ifr_ifru: libc::__c_anonymous_ifr_ifru { ifru_flags: 0 },
    };
    // The last byte stays NUL.
    if name.is_empty() || name.len() >= libc::IFNAMSIZ {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    for (to, from) in request.ifr_name.iter_mut().zip(name.bytes()) {
        *to = libc::c_char::from_ne_bytes([from]);
    }
    Ok(request)
}
