//! The host's network, for a rootless agent. That lives in a network namespace of its own and cannot go back, so one
//! thread stays behind and opens the sockets that belong on the host.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::sync::{OnceLock, mpsc};

use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

type Work = Box<dyn FnOnce() + Send>;

static ON_HOST: OnceLock<mpsc::Sender<Work>> = OnceLock::new();

/// Moves the calling thread, and those that it starts from now on, into this network namespace.
pub fn leave_for(namespace: &Path) -> io::Result<()> {
    let (sender, queue) = mpsc::channel::<Work>();
    std::thread::Builder::new()
        .name("host-network".into())
        .spawn(|| queue.into_iter().for_each(|work| work()))?;
    ON_HOST.get_or_init(|| sender);
    Ok(move_into_link_name_space(std::fs::File::open(namespace)?.as_fd(), Some(LinkNameSpaceType::Network))?)
}

/// Whether this process has left the host's network.
pub(crate) fn has_left() -> bool {
    ON_HOST.get().is_some()
}

/// Does short work in the host's network: on the calling thread, unless this process has left that.
///
/// # Errors
/// Those of the work.
pub fn run<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    let Some(thread) = ON_HOST.get() else { return work() };
    let (sender, answer) = mpsc::channel();
    // If the thread is gone, so is `sender`.
    let _ = thread.send(Box::new(move || drop(sender.send(work()))));
    answer.recv().map_err(io::Error::other)?
}

/// A new socket of the host that does not block.
pub fn socket(family: AddressFamily, kind: SocketType) -> io::Result<OwnedFd> {
    run(move || Ok(socket_with(family, kind, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, None)?))
}

/// Listens on an address of the host, without blocking.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = run(move || TcpListener::bind(address))?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}
