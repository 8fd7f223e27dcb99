//! Running from a mount that nobody can write through.
//!
//! A process on its way into a container is a copy of this program, and a hostile container may make it execute
//! itself, or open its `/proc/PID/exe`: without a user namespace that is a way to overwrite the runtime on the host.
//! So before a container is made or entered this program executes itself anew from a read-only copy of the mount
//! it lies on, which is in no namespace and cannot be made writable again.

use std::ffi::CString;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use rustix::fs::{CWD, Mode, OFlags, StatVfsMountFlags};
use rustix::mount::{OpenTreeFlags, open_tree};

use crate::detached::leave_namespace;
use crate::rootfs::mount::make_read_only;
use crate::sys::task::{flag, set_namespace};

/// Whether this program is run from a read-only mount already; if not, executes it anew from one and returns only
/// with the reason why that failed.
pub fn sealed_again() -> io::Result<()> {
    let own = "/proc/self/exe";
    if rustix::fs::statvfs(own)?.f_flag.contains(StatVfsMountFlags::RDONLY) {
        return Ok(());
    }
    let copy = open_tree(CWD, own, OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC)?;
    match make_read_only(copy.as_fd(), false) {
        Err(error) if error.raw_os_error() == Some(libc::ENOSYS) => {
            apart(|| make_read_only(copy.as_fd(), false))?;
        }
        done => done?,
    }
    let words = |words: Vec<std::ffi::OsString>| -> io::Result<Vec<CString>> {
        let word = |word: std::ffi::OsString| CString::new(word.into_vec()).map_err(io::Error::from);
        words.into_iter().map(word).collect()
    };
    let arguments = words(std::env::args_os().collect())?;
    let environment = words(
        std::env::vars_os()
            .map(|(mut name, value)| {
                name.push("=");
                name.push(std::ffi::OsStr::from_bytes(value.as_bytes()));
                name
            })
            .collect(),
    )?;
    let Err(error) = nix::unistd::fexecve(copy.as_fd(), &arguments, &environment);
    if error != nix::errno::Errno::ENOENT {
        return Err(error.into());
    }
    // Debian 11's kernel does not find a program by its descriptor alone.
    let by_name = CString::new(format!("/proc/self/fd/{}", copy.as_raw_fd()))?;
    let Err(error) = nix::unistd::execve(&by_name, &arguments, &environment);
    Err(error.into())
}

/// Does `work` in a mount namespace of its own, and comes back. Before Linux 5.12 a mount can only be changed while it is attached.
fn apart(work: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let open = |path: &str| rustix::fs::open(path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty());
    let home = open("/proc/self/ns/mnt")?;
    let root = open("/")?;
    let here = open(".")?;
    leave_namespace()?;
    let done = work();
    set_namespace(home.as_fd(), flag(libc::CLONE_NEWNS))?;
    rustix::process::fchdir(&root)?;
    rustix::process::chroot(".")?;
    rustix::process::fchdir(&here)?;
    done
}
