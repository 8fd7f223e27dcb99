//! Layers as they look together, without a container: for new volumes, and for images that are mounted like directories.

use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use agent_runtime::detached;

/// A detached mount of these layers, topmost first, without write access.
pub fn open(layers: &[PathBuf]) -> io::Result<OwnedFd> {
    match detached::layers(layers) {
        Err(error) if error.kind() == io::ErrorKind::Unsupported => {
            apart(|| detached::layers_by_name(layers))
        }
        other => other,
    }
}

/// Does this on a thread with mounts and a working directory of its own, so that nothing stays behind whenever it is cut
/// short. Kernels before 6.15 need it for much that newer ones do with descriptors.
pub fn apart<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let done = scope.spawn(|| detached::leave_namespace().and_then(|()| work())).join();
        done.unwrap_or_else(|_| Err(io::Error::other("the mount thread ended unexpectedly")))
    })
}

/// Does this where it is called, and [`apart`] where the kernel wants that: to change mounts before Linux 5.12.
pub fn shape(work: impl Fn() -> io::Result<()> + Send) -> io::Result<()> {
    match work() {
        Err(error) if error.raw_os_error() == Some(rustix::io::Errno::NOSYS.raw_os_error()) => apart(work),
        done => done,
    }
}
