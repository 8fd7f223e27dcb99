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
    pub users: UnmappedUsers,
    /// A network of theirs, with nothing but a loopback interface.
    pub network: OwnedFd,
}

/// A user namespace that has no ids yet, so it can be made before its container is known.
#[derive(Debug)]
pub struct UnmappedUsers {
    namespace: OwnedFd,
    uid_map: OwnedFd,
    gid_map: OwnedFd,
}

impl UnmappedUsers {
    /// Gives it these runs of ids (the first one inside, the host's for it, how many), and returns the namespace.
    pub fn map(self, runs: &[[u32; 3]]) -> io::Result<OwnedFd> {
        let runs: Vec<IdMap> =
            runs.iter().map(|&[container, host, size]| IdMap { container, host, size }).collect();
        self.write(&runs, &runs)
    }

    /// That of a process. The files of its maps stay usable when the process is gone.
    fn of(pid: i32, namespace: OwnedFd) -> io::Result<Self> {
        let uid_map = open(pid, "uid_map", OFlags::WRONLY)?;
        Ok(Self { namespace, uid_map, gid_map: open(pid, "gid_map", OFlags::WRONLY)? })
    }

    fn write(self, uids: &[IdMap], gids: &[IdMap]) -> io::Result<OwnedFd> {
        // One write each, or the kernel refuses the rest.
        rustix::io::write(&self.uid_map, map_text(uids).as_bytes())?;
        rustix::io::write(&self.gid_map, map_text(gids).as_bytes())?;
        Ok(self.namespace)
    }
}

/// Makes users and groups, and a network of theirs: the kernel gives rights over a network to the users among whom it was made.
pub fn network_of_users() -> io::Result<UsersNetwork> {
    let mut opened = None;
    let (pid, _child) = vfork(libc::CLONE_NEWUSER | libc::CLONE_NEWNET, &mut || {
        let open = |path: &CStr| rustix::fs::open(path, OFlags::CLOEXEC, Mode::empty());
        opened = Some([open(c"/proc/self/ns/user"), open(c"/proc/self/ns/net")]);
    })?;
    let [users, network] = opened.ok_or(io::ErrorKind::Interrupted)?;
    // A process keeps its user namespace until it is reaped.
    Ok(UsersNetwork { users: UnmappedUsers::of(pid, users?)?, network: network? })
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
    UnmappedUsers::of(pid, open(pid, "ns/user", OFlags::RDONLY)?)?.write(&maps.uids, &maps.gids)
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

fn wait_to_be_killed() -> ! {
    // SAFETY: both are system calls and nothing else. The first has the kernel end this process with its parent.
    unsafe {
        libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
        loop {
            libc::pause();
        }
    }
}
