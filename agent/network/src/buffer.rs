//! Socket buffers beyond the host's limit, or up to it for a rootless agent.

use std::os::fd::AsFd;

use rustix::io::Result;
use rustix::net::sockopt;

pub(crate) fn set_send(socket: &impl AsFd, bytes: usize) -> Result<()> {
    sockopt::set_socket_send_buffer_size_force(socket, bytes)
        .or_else(|_| sockopt::set_socket_send_buffer_size(socket, bytes))
}

pub(crate) fn set_receive(socket: &impl AsFd, bytes: usize) -> Result<()> {
    sockopt::set_socket_recv_buffer_size_force(socket, bytes)
        .or_else(|_| sockopt::set_socket_recv_buffer_size(socket, bytes))
}
