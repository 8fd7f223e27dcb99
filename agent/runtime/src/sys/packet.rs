//! Sends Ethernet frames (`AF_PACKET`), whose socket address neither rustix nor nix can construct.

use std::io;
use std::os::fd::AsRawFd;

use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};

use super::checked;

/// Sends a whole frame, header included, on the interface with this index. Does not wait.
pub fn send_frame(interface: u32, frame: &[u8]) -> io::Result<()> {
    // Without a protocol it receives nothing.
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(AddressFamily::PACKET, SocketType::RAW, flags, None)?;
    let address = libc::sockaddr_ll {
        sll_family: AddressFamily::PACKET.as_raw(),
        sll_protocol: 0,
        sll_ifindex: interface.cast_signed(),
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    let length = libc::socklen_t::try_from(size_of_val(&address)).map_err(io::Error::other)?;
    let address = std::ptr::from_ref(&address).cast();
    // SAFETY: `frame` and the `sockaddr_ll` live through the call, which only reads them, each up to its own length.
    // `socket` is open.
    let sent =
        unsafe { libc::sendto(socket.as_raw_fd(), frame.as_ptr().cast(), frame.len(), 0, address, length) };
    checked(sent as libc::c_long).map(drop)
}
