//! `clone3(2)`, as a fork into new namespaces.

use std::io::{self, Read, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};

use rustix::process::{Pid, PidfdFlags, Signal, WaitId, WaitIdOptions};

use crate::cgroup::Cgroup;
use crate::sys::task::{flag, set_namespace};

/// `struct clone_args`, up to and including `cgroup`.
#[repr(C, align(8))]
#[derive(Debug, Default)]
struct CloneArgs {
    flags: u64,
    pidfd: u64,
    child_tid: u64,
    parent_tid: u64,
    exit_signal: u64,
    stack: u64,
    stack_size: u64,
    tls: u64,
    set_tid: u64,
    set_tid_size: u64,
    cgroup: u64,
}

/// `CLONE_INTO_CGROUP`, which libc has as a wrong type.
const INTO_CGROUP: u64 = 0x2_0000_0000;

/// Who returns.
#[derive(Debug)]
pub(crate) enum Cloned {
    /// The caller, with its child.
    Parent {
        /// As seen by the caller.
        pid: i32,
        /// Refers to the child.
        pidfd: OwnedFd,
    },
    /// The child: a copy of the caller's memory and descriptors.
    Child,
}

/// Copies this process into the new namespaces `namespaces` (`CLONE_NEW*`), and into a version 2 cgroup.
///
/// # Safety
///
/// The calling process must have one thread, or no other thread may hold a lock (the allocator's included):
/// in the child they stay held for ever. The child must end by `execve` or `_exit`.
pub(crate) unsafe fn clone3(namespaces: u64, cgroup: Option<BorrowedFd<'_>>) -> io::Result<Cloned> {
    let mut pidfd: libc::c_int = -1;
    let mut args = CloneArgs {
        flags: namespaces | u64::from(libc::CLONE_PIDFD.unsigned_abs()),
        pidfd: std::ptr::from_mut(&mut pidfd).expose_provenance() as u64,
        exit_signal: u64::from(libc::SIGCHLD.unsigned_abs()),
        ..CloneArgs::default()
    };
    if namespaces & flag(libc::CLONE_PARENT) != 0 {
        // A sibling inherits it.
        args.exit_signal = 0;
    }
    if let Some(cgroup) = cgroup {
        args.flags |= INTO_CGROUP;
        args.cgroup = u64::from(cgroup.as_raw_fd().unsigned_abs());
    }
    // SAFETY: `args` has the layout and the exact size of the kernel's structure and outlives the call; `pidfd`
    // is where the kernel writes one int. Without CLONE_VM and with no stack given the child goes on here on a
    // copy of this stack, exactly as after fork. What that asks of the process is this function's own contract.
    let result =
        unsafe { libc::syscall(libc::SYS_clone3, std::ptr::from_mut(&mut args), size_of::<CloneArgs>()) };
    match result {
        0 => Ok(Cloned::Child),
        pid if pid > 0 => {
            // SAFETY: the kernel stored a new descriptor, which nobody else owns, before it returned.
            let pidfd = unsafe { OwnedFd::from_raw_fd(pidfd) };
            // Process ids are at most 2^22.
            Ok(Cloned::Parent { pid: i32::try_from(pid).unwrap_or(i32::MAX), pidfd })
        }
        _ => Err(io::Error::last_os_error()),
    }
}

/// Clones into the cgroup where the kernel can (version 2 since Linux 5.7), else beside it; says which.
pub(super) fn clone_into(flags: u64, cgroup: Option<&Cgroup>) -> io::Result<(Cloned, bool)> {
    if let Some(cgroup) = cgroup.and_then(Cgroup::v2_directory).transpose()? {
        // SAFETY: the keeper has one thread (see the crate's contract), the command line has asked `one_thread`, and the
        // child only runs `init::run`, which never returns.
        match unsafe { clone3(flags, Some(cgroup.as_fd())) } {
            Err(error) if matches!(error.raw_os_error(), Some(libc::E2BIG | libc::EINVAL)) => {}
            cloned => return Ok((cloned?, true)),
        }
    }
    // SAFETY: as above.
    Ok((unsafe { clone3(flags, None) }?, false))
}

/// As [`clone_into`], in this namespace of process ids. A short-lived child enters it and clones a sibling, so that the
/// caller never leaves its own.
pub(super) fn clone_among(
    pids: BorrowedFd<'_>,
    flags: u64,
    cgroup: Option<&Cgroup>,
) -> io::Result<(Cloned, bool)> {
    let (mut answer, mut answering) = io::pipe()?;
    let (Cloned::Parent { pidfd, .. }, _) = clone_into(0, None)? else {
        let entered = set_namespace(pids, flag(libc::CLONE_NEWPID));
        let number = match entered.and_then(|()| clone_into(flags | flag(libc::CLONE_PARENT), cgroup)) {
            Ok((Cloned::Child, _)) => return Ok((Cloned::Child, false)),
            Ok((Cloned::Parent { pid, .. }, _)) => pid,
            Err(error) => -error.raw_os_error().unwrap_or(libc::EIO),
        };
        super::init::run(|| drop(answering.write_all(&number.to_ne_bytes())))
    };
    let _reaped = Unfinished::new(pidfd);
    drop(answering);
    let mut bytes = [0; 4];
    answer.read_exact(&mut bytes)?;
    let pid = i32::from_ne_bytes(bytes);
    let child = Pid::from_raw(pid.max(0)).ok_or_else(|| io::Error::from_raw_os_error(-pid))?;
    // It is this process's child, so its number stays its own.
    Ok((Cloned::Parent { pid, pidfd: rustix::process::pidfd_open(child, PidfdFlags::empty())? }, false))
}

/// Refuses a process with more than one thread: in a copy of it the others' locks would stay held for ever.
pub(crate) fn one_thread() -> io::Result<()> {
    let task = rustix::fs::stat("/proc/self/task")?;
    // A directory of directories: itself, its parent's entry for it, and one for each thread.
    if task.st_nlink == 3 {
        return Ok(());
    }
    Err(io::Error::other("a multi-threaded process cannot create a container"))
}

/// A child that is killed and reaped unless its preparation is finished.
#[derive(Debug)]
pub(crate) struct Unfinished(Option<OwnedFd>);

impl Unfinished {
    pub(crate) fn new(pidfd: OwnedFd) -> Unfinished {
        Unfinished(Some(pidfd))
    }

    /// It lives on; answers its descriptor.
    pub(crate) fn finish(mut self) -> io::Result<OwnedFd> {
        self.0.take().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some(child) = self.0.take() {
            // It may have ended by itself; then there is still its zombie to reap.
            let _ = rustix::process::pidfd_send_signal(&child, Signal::KILL);
            let _ = rustix::process::waitid(WaitId::PidFd(child.as_fd()), WaitIdOptions::EXITED);
        }
    }
}
