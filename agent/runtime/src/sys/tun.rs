//! Interfaces whose packets a process reads and writes (`/dev/net/tun`).

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use rustix::fs::{Mode, OFlags};

use super::{checked, link};

/// `TUNSETIFF` and `TUNSETPERSIST` (`_IOW('T', 202, int)` and `_IOW('T', 203, int)`).
const ATTACH: libc::Ioctl = 0x4004_54ca;
const KEEP: libc::Ioctl = 0x4004_54cb;

/// An interface of layer 3. Each read is a packet that the kernel sent into it, each write one that comes out of it; no
/// read waits. Without a process that holds this the interface has no carrier and drops all that is sent into it.
#[derive(Debug)]
pub struct Tun(OwnedFd);

impl Tun {
    /// Takes over the interface of this name, or makes it, in the network namespace of the calling thread, and switches it
    /// on. It stays when this is dropped, with its addresses and the routes that lead into it.
    ///
    /// # Errors
    /// What the kernel refused: `EBUSY` when another process has it.
    pub fn open(name: &str) -> io::Result<Self> {
        let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = rustix::fs::open("/dev/net/tun", flags, Mode::empty())?;
        let mut request = link::request(name)?;
        request.ifr_ifru.ifru_flags = i16::try_from(libc::IFF_TUN | libc::IFF_NO_PI).unwrap_or(0);
        // SAFETY: `request` is a whole `struct ifreq` with a NUL-terminated name and its flags set, which lives through
        // the call; TUNSETIFF reads it and writes the name back into it. `file` is open.
        checked(unsafe { libc::ioctl(file.as_raw_fd(), ATTACH, std::ptr::from_mut(&mut request)) }.into())?;
        let tun = Self(file);
        tun.keep(true)?;
        link::up(name)?;
        Ok(tun)
    }

    /// Whether the interface stays when this is dropped.
    pub fn keep(&self, is_kept: bool) -> io::Result<()> {
        // SAFETY: TUNSETPERSIST takes its argument by value; the file is open.
        checked(unsafe { libc::ioctl(self.0.as_raw_fd(), KEEP, libc::c_ulong::from(is_kept)) }.into())
            .map(drop)
    }
}

impl AsFd for Tun {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
