//! User namespaces without a container in them, held open by a child that does nothing. Safe among many threads, as in the agent.

use std::ffi::CStr;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::path::Path;

use nix::sys::signal::{SigSet, SigmaskHow};
use rustix::fs::{CWD, Mode, OFlags, openat};
use rustix::pipe::{PipeFlags, pipe_with};

use super::clone::{Cloned, Unfinished, clone3};
use crate::execute::host::map_text;
use crate::plan::step::{IdMap, IdMaps};
use crate::sys::task::flag;

/// Both namespaces; they last as long as somebody holds them.
#[derive(Debug)]
pub struct UsersNetwork {
    /// Users and groups.
    pub users: OwnedFd,
    /// A network of theirs, with nothing but a loopback interface.
    pub network: OwnedFd,
}

/// Makes users and groups with these runs of ids (the first one inside, the host's for it, how many), and a network of theirs:
/// the kernel gives rights over a network to the users among whom it was made.
pub fn network_of_users(runs: &[[u32; 3]]) -> io::Result<UsersNetwork> {
    let runs: Vec<IdMap> =
        runs.iter().map(|&[container, host, size]| IdMap { container, host, size }).collect();
    let mut opened = None;
    let (pid, _child) = vfork(libc::CLONE_NEWUSER | libc::CLONE_NEWNET, &mut || {
        let open = |path: &CStr| rustix::fs::open(path, OFlags::CLOEXEC, Mode::empty());
        opened = Some([open(c"/proc/self/ns/user"), open(c"/proc/self/ns/net")]);
    })?;
    let [users, network] = opened.ok_or(io::ErrorKind::Interrupted)?;
    // A process keeps its user namespace until it is reaped.
    write_maps(pid, &runs, &runs)?;
    Ok(UsersNetwork { users: users?, network: network? })
}

/// Runs `work`, which may make system calls and nothing else, in a child with new namespaces, and returns when that has
/// exited. The child shares this process's memory and descriptors: a fork would take as long as the agent is large.
fn vfork(namespaces: libc::c_int, mut work: &mut dyn FnMut()) -> io::Result<(i32, Unfinished)> {
    extern "C" fn run(work: *mut libc::c_void) -> libc::c_int {
        // SAFETY: it points to the caller's `work`, and the caller is suspended until this process exits.
        let work = unsafe { &mut *work.cast::<&mut dyn FnMut()>() };
        work();
        0
    }
    // 64 KiB, aligned as a stack has to be.
    let mut stack = Box::<[u128]>::new_uninit_slice(4096);
    let shared = libc::CLONE_VM | libc::CLONE_VFORK | libc::CLONE_FILES;
    let flags = namespaces | shared | libc::CLONE_PIDFD | libc::SIGCHLD;
    let mut pidfd: libc::c_int = -1;
    let mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
    // SAFETY: the child has a stack of its own, which grows down from its end and outlives it, as `work` and `pidfd` do:
    // with CLONE_VFORK this thread goes on only when the child has exited. So the child alone uses this thread's local
    // storage. It takes no lock, and runs no signal handler because all signals are blocked.
    let pid = unsafe {
        libc::clone(run, stack.as_mut_ptr_range().end.cast(), flags, (&raw mut work).cast(), &raw mut pidfd)
    };
    let child = match pid {
        -1 => Err(io::Error::last_os_error()),
        // SAFETY: the kernel stored a new descriptor, which nobody else owns.
        _ => Ok((pid, Unfinished::new(unsafe { OwnedFd::from_raw_fd(pidfd) }))),
    };
    mask.thread_set_mask()?;
    child
}

/// A new user namespace with these maps.
pub(crate) fn with_maps(maps: &IdMaps) -> io::Result<OwnedFd> {
    let (pid, _child) = idle_child(flag(libc::CLONE_NEWUSER), || {})?;
    write_maps(pid, &maps.uids, &maps.gids)?;
    open(pid, "ns/user", OFlags::RDONLY)
}

/// The maps of the user namespace at `path`. The kernel only tells them of a process that is in it.
pub(crate) fn maps_at(path: &Path) -> io::Result<IdMaps> {
    let users = super::visit::open(path)?;
    let (reader, writer) = pipe_with(PipeFlags::CLOEXEC)?;
    let (pid, _child) = idle_child(0, || {
        // SAFETY: a system call that is passed no memory.
        let joined = unsafe { libc::setns(users.as_raw_fd(), libc::CLONE_NEWUSER) };
        let errno =
            if joined == 0 { 0 } else { io::Error::last_os_error().raw_os_error().unwrap_or(libc::EPERM) };
        let _ = rustix::io::write(&writer, &errno.to_ne_bytes());
    })?;
    drop(writer);
    let mut errno = libc::EPERM.to_ne_bytes();
    rustix::io::read(&reader, &mut errno)?;
    match i32::from_ne_bytes(errno) {
        0 => maps_of(pid),
        errno => Err(io::Error::from_raw_os_error(errno)),
    }
}

/// The maps of the user namespace that a process is in.
pub(crate) fn maps_of(pid: i32) -> io::Result<IdMaps> {
    let run = |line: &str| {
        let mut numbers = line.split_ascii_whitespace().map(|number| number.parse().ok());
        Some(IdMap { container: numbers.next()??, host: numbers.next()??, size: numbers.next()?? })
    };
    let runs = |file: &str| -> io::Result<Vec<IdMap>> {
        Ok(crate::sys::read_text(&open(pid, file, OFlags::RDONLY)?)?.lines().filter_map(run).collect())
    };
    Ok(IdMaps { uids: runs("uid_map")?, gids: runs("gid_map")? })
}

/// A child in new namespaces that runs `first`, which may make system calls and nothing else, and then waits to be killed.
fn idle_child(namespaces: u64, first: impl FnOnce()) -> io::Result<(i32, Unfinished)> {
    // SAFETY: other threads may hold any lock at this moment. The child takes none: it makes system calls and never
    // returns from `wait_to_be_killed`.
    match unsafe { clone3(namespaces, None) }? {
        Cloned::Child => {
            first();
            wait_to_be_killed()
        }
        Cloned::Parent { pid, pidfd } => Ok((pid, Unfinished::new(pidfd))),
    }
}

fn open(pid: i32, name: &str, flags: OFlags) -> io::Result<OwnedFd> {
    Ok(openat(CWD, format!("/proc/{pid}/{name}"), flags | OFlags::CLOEXEC, Mode::empty())?)
}

fn write_maps(pid: i32, uids: &[IdMap], gids: &[IdMap]) -> io::Result<()> {
    for (file, runs) in [("uid_map", uids), ("gid_map", gids)] {
        // One write, or the kernel refuses the rest.
        rustix::io::write(&open(pid, file, OFlags::WRONLY)?, map_text(runs).as_bytes())?;
    }
    Ok(())
}

fn wait_to_be_killed() -> ! {
    // SAFETY: both are system calls and nothing else. The first has the kernel end this process with its parent.
    unsafe {
        libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
        loop {
            libc::pause();
        }
    }
}
