//! A further process in a container.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use oci_spec::runtime::Process;
use rustix::fs::{Mode, OFlags};

use super::create::{prepare, write_pid};
use super::error::cannot;
use super::record::{Record, Status};
use super::{Console, Created, OciError, Runtime, console};
use crate::plan::join;
use crate::plan::request::ProcessRequest;
use crate::plan::step::IdMaps;
use crate::process::clone::Unfinished;
use crate::process::join::{Inside, send_in};
use crate::process::visit::KINDS;
use crate::process::{ProcessError, Progress, Staging, users};
use crate::sys::task::flag;

/// What is asked for.
#[derive(Debug)]
pub struct Exec<'a> {
    /// In which container.
    pub id: &'a str,
    /// What, and as whom; its terminal is as the console says.
    pub process: &'a Process,
    /// Gets the process id as text.
    pub pid_file: Option<&'a Path>,
    /// Who gets the terminal.
    pub console: Console<'a>,
    /// How many descriptors from 3 on the process keeps.
    pub preserve: u32,
}

impl Runtime {
    /// The process that a container was made with: what a further one takes after.
    pub fn first_process(&self, id: &str) -> Result<Process, OciError> {
        let record = self.load(id)?;
        record
            .spec
            .process()
            .clone()
            .ok_or_else(|| OciError::Usage("the container has no process".to_owned()))
    }

    /// Runs a process in a container that runs; returns when it has executed its program.
    pub fn exec(&self, asked: &Exec<'_>) -> Result<Created, OciError> {
        let record = self.load(asked.id)?;
        let status = self.status_of(&record)?;
        if !matches!(status, Status::Running | Status::Created) {
            return Err(OciError::State { id: asked.id.to_owned(), status, verb: "execute anything in" });
        }
        prepare(asked.preserve)?;
        console::check(&asked.console, asked.process.terminal().unwrap_or(false))?;
        let joined = Joined::open(&record).map_err(cannot("open the container's namespaces"))?;
        let request = ProcessRequest::of_command_line(asked.process, &record.spec, asked.preserve);
        let plan = join::plan(&request, joined.maps.as_ref())?;
        let inside = Inside {
            process: joined.process.as_fd(),
            namespaces: joined.namespaces,
            root: joined.root.as_ref().map(AsFd::as_fd),
        };
        let staging = Staging::open(&self.directory(asked.id))?;
        let (mut joining, pidfd) = send_in(plan, inside, &record.cgroup()?.beside(record.pid), &staging)?;
        let process = Unfinished::new(pidfd);
        let mut master = None;
        loop {
            match joining.advance()? {
                Progress::Streams(ends) => master = console::hand_over(&asked.console, ends.terminal)?,
                Progress::AtGate => joining.go().map_err(ProcessError::from)?,
                Progress::Runs => break,
            }
        }
        if let Some(path) = asked.pid_file {
            write_pid(path, joining.pid).map_err(cannot(format!("write {}", path.display())))?;
        }
        Ok(Created {
            pid: joining.pid,
            pidfd: process.finish().map_err(cannot("keep a descriptor"))?,
            master,
        })
    }
}

/// What a container does not share with this process. No keeper remembers it, so it is looked at.
struct Joined {
    process: OwnedFd,
    /// `CLONE_NEW*` bits, but for process ids.
    namespaces: u64,
    maps: Option<IdMaps>,
    /// For one without a mount namespace.
    root: Option<OwnedFd>,
}

impl Joined {
    fn open(record: &Record) -> io::Result<Joined> {
        let mut namespaces = 0;
        for (kind, name) in KINDS.into_iter().filter(|(kind, _)| *kind != flag(libc::CLONE_NEWPID)) {
            // A kernel may be built without a kind.
            let Ok(ours) = rustix::fs::stat(format!("/proc/self/ns/{name}")) else { continue };
            let theirs = rustix::fs::stat(format!("/proc/{}/ns/{name}", record.pid))?;
            if (ours.st_dev, ours.st_ino) != (theirs.st_dev, theirs.st_ino) {
                namespaces |= kind;
            }
        }
        let has = |bit| namespaces & flag(bit) != 0;
        let maps = has(libc::CLONE_NEWUSER).then(|| users::maps_of(record.pid)).transpose()?;
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let root = || rustix::fs::open(format!("/proc/{}/root", record.pid), flags, Mode::empty());
        let root = (!has(libc::CLONE_NEWNS)).then(root).transpose()?;
        // All of it was read by number, and that may have become another process's, even one of the host.
        let process = record.process().ok_or(rustix::io::Errno::SRCH)?;
        Ok(Joined { process, namespaces, maps, root })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_that_is_another_processs_by_now_is_not_joined() {
        let pid = i32::try_from(std::process::id()).expect("a process id");
        let (started, _) = super::super::record::start_time(pid).expect("this process");
        let record = |started| Record {
            id: "gone".to_owned(),
            bundle: "/".into(),
            rootfs: "/".into(),
            pid,
            started,
            cgroup: "/gone".to_owned(),
            cgroup_made: false,
            created: String::new(),
            spec: oci_spec::runtime::Spec::default(),
        };
        Joined::open(&record(started)).map(drop).expect("it is the one it was");
        let refused = Joined::open(&record(started + 1)).map(drop).expect_err("it is another one");
        assert_eq!(refused.raw_os_error(), Some(libc::ESRCH));
    }
}
