//! Being in other namespaces for the time of a clone.
//!
//! Namespaces of process ids and of time take effect for children only; the others this process really enters,
//! and leaves again before it does anything else.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

use rustix::fs::{Mode, OFlags};

use super::clone::{Cloned, clone_among, clone_into};
use super::{CreateError, failed};
use crate::cgroup::Cgroup;
use crate::plan::Namespaces;
use crate::sys::task::{NEW_TIME, flag, set_namespace, unshare};

/// The `CLONE_NEW*` bit of each kind of namespace, and its name in `/proc/PID/ns`.
pub(crate) const KINDS: [(u64, &str); 8] = [
    (flag(libc::CLONE_NEWUSER), "user"),
    (flag(libc::CLONE_NEWNS), "mnt"),
    (flag(libc::CLONE_NEWPID), "pid"),
    (flag(libc::CLONE_NEWIPC), "ipc"),
    (flag(libc::CLONE_NEWUTS), "uts"),
    (flag(libc::CLONE_NEWNET), "net"),
    (flag(libc::CLONE_NEWCGROUP), "cgroup"),
    (NEW_TIME, "time"),
];

/// The namespaces to go back to, by their bits.
#[derive(Debug, Default)]
pub(super) struct Visit {
    home: Vec<(u64, OwnedFd)>,
    /// Process ids that only the clone enters: without root there is no way back to the host's.
    pids: Option<OwnedFd>,
}

/// Opens the namespace at `path`.
pub(super) fn open(path: &Path) -> io::Result<OwnedFd> {
    Ok(rustix::fs::open(path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?)
}

fn own(kind: u64) -> io::Result<OwnedFd> {
    let (_, name) = KINDS.iter().find(|(bit, _)| *bit == kind).ok_or(io::ErrorKind::InvalidInput)?;
    open(Path::new(&format!("/proc/self/ns/{name}")))
}

impl Visit {
    /// Enters the network that was handed over and what is joined by path, and makes a new time namespace if one is wanted.
    pub(super) fn begin(
        namespaces: &Namespaces,
        network: Option<BorrowedFd<'_>>,
    ) -> Result<Visit, CreateError> {
        let mut visit = Visit::default();
        if let Some(network) = network {
            let entered = visit.enter(flag(libc::CLONE_NEWNET), network);
            entered.map_err(|error| failed("enter-network", "the network namespace handed over", error))?;
        }
        for (kind, path) in namespaces.joined.visited() {
            let entered = open(path).and_then(|namespace| visit.enter(kind, namespace.as_fd()));
            entered.map_err(|error| failed("join-namespace", path.display().to_string(), error))?;
        }
        if let Some(offsets) = &namespaces.time {
            visit.new_time(offsets).map_err(|error| failed("new-time-namespace", "the container", error))?;
        }
        Ok(visit)
    }

    /// `namespace` is one of this kind, or a process that is in one.
    pub(super) fn enter(&mut self, kind: u64, namespace: BorrowedFd<'_>) -> io::Result<()> {
        if kind == flag(libc::CLONE_NEWPID) && crate::rootless::is_rootless() {
            self.pids = Some(namespace.try_clone_to_owned()?);
            return Ok(());
        }
        let home = own(kind)?;
        set_namespace(namespace, kind)?;
        self.home.push((kind, home));
        Ok(())
    }

    /// The first process to enter a time namespace fixes its clocks, so they are set before there is one.
    fn new_time(&mut self, offsets: &str) -> io::Result<()> {
        let home = own(NEW_TIME)?;
        unshare(NEW_TIME)?;
        self.home.push((NEW_TIME, home));
        if !offsets.is_empty() {
            let file = rustix::fs::open(
                "/proc/self/timens_offsets",
                OFlags::WRONLY | OFlags::CLOEXEC,
                Mode::empty(),
            )?;
            rustix::io::write(&file, offsets.as_bytes())?;
        }
        Ok(())
    }

    /// As [`clone_into`], in the visited namespaces.
    pub(super) fn spawn(&mut self, flags: u64, cgroup: Option<&Cgroup>) -> io::Result<(Cloned, bool)> {
        match self.pids.take() {
            Some(pids) => clone_among(pids.as_fd(), flags, cgroup),
            None => clone_into(flags, cgroup),
        }
    }

    /// Goes home, and says when that failed: nothing may be done from somewhere else.
    pub(super) fn leave(&mut self) -> io::Result<()> {
        while let Some((kind, home)) = self.home.pop() {
            set_namespace(home.as_fd(), kind)?;
        }
        Ok(())
    }

    /// For the child, which is where it belongs.
    pub(super) fn stay(mut self) {
        self.home.clear();
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        // Only on the way out of another error, which is the one to report.
        let _ = self.leave();
    }
}
