//! A further process in a running container: cloned into the container's cgroup and process ids,
//! it joins everything else by itself and waits at its gate like a first process.
//!
//! The keeper never waits for it. The container may be frozen, throttled or out of memory, and the process is in
//! it from the start; so its words are read when they are there ([`Joining::advance`]), whenever that is.
//!
//! Hostile containers: until it executes its program the process can neither be traced nor looked into through
//! `/proc` (not dumpable), and it lets go of every descriptor of its parent's before it joins anything. The root
//! it gets is that of the mount namespace, whatever processes inside call their root.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use rustix::fs::{CWD, Mode, OFlags};

use super::clone::{Cloned, Unfinished};
use super::init::{self, Prepared};
use super::report::{Ends, Report, hear, silent};
use super::visit::Visit;
use super::{CreateError, ProcessError, Staging, StartError, failed};
use crate::cgroup::Cgroup;
use crate::channel::message::ToInit;
use crate::channel::{self, InitEnd, KeeperEnd};
use crate::container::ExecSpec;
use crate::execute::host::Host;
use crate::execute::init::Init;
use crate::execute::{StepError, Timings};
use crate::plan::step::HostStep;
use crate::plan::{self, Namespaces, ProcessPlan};
use crate::sys::descriptor::close_all_but;
use crate::sys::task::{flag, set_namespace};

/// A process on its way into a container. Dropped before its program runs, it ends.
#[derive(Debug)]
pub struct Joining {
    /// Its process id, as the host sees it.
    pub pid: i32,
    channel: KeeperEnd,
    cgroup: Cgroup,
    at_gate: Vec<HostStep>,
    program: String,
    went: bool,
}

/// How far it has come.
#[derive(Debug)]
pub enum Progress {
    /// Its standard streams are made.
    Streams(Ends),
    /// It waits at its gate, all of it made: what it is can be read from outside, and [`Joining::go`] lets it on.
    AtGate,
    /// It executes its program, or something has killed it in that moment.
    Runs,
}

/// The container that a process is sent into.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Inside<'a> {
    /// Its living first process.
    pub process: BorrowedFd<'a>,
    /// The `CLONE_NEW*` bits of the namespaces to join; process ids always are.
    pub namespaces: u64,
    /// Its root, where that is not the root of a mount namespace.
    pub root: Option<BorrowedFd<'a>>,
}

/// Clones a process into the container of `init`, its living first process, and lets it join. On error nothing
/// is left behind.
pub fn join(
    spec: &ExecSpec,
    init: BorrowedFd<'_>,
    namespaces: &Namespaces,
    cgroup: &Cgroup,
    staging: &Staging,
) -> Result<(Joining, OwnedFd), CreateError> {
    let mut kinds = libc::CLONE_NEWNS | libc::CLONE_NEWIPC | libc::CLONE_NEWUTS | libc::CLONE_NEWCGROUP;
    kinds |= libc::CLONE_NEWNET;
    if namespaces.user.is_some() {
        kinds |= libc::CLONE_NEWUSER;
    }
    let plan = plan::join::of_keeper(spec, namespaces.user.as_ref())?;
    send_in(plan, Inside { process: init, namespaces: flag(kinds), root: None }, cgroup, staging)
}

/// As [`join`], for any plan.
pub(crate) fn send_in(
    plan: ProcessPlan,
    inside: Inside<'_>,
    cgroup: &Cgroup,
    staging: &Staging,
) -> Result<(Joining, OwnedFd), CreateError> {
    let prepared = Prepared::new(&plan, staging)?;
    let (channel, init_end) =
        channel::pair().map_err(|error| failed("open-channel", "the process", error))?;
    let mut host = Host::new(cgroup, &staging.layers, 0, crate::process::users::with_maps);
    let mut visit = Visit::default();
    visit
        .enter(flag(libc::CLONE_NEWPID), inside.process)
        .map_err(|error| failed("enter-process-ids", "the container", error))?;
    let (cloned, in_v2_cgroup) =
        visit.spawn(0, Some(cgroup)).map_err(|error| failed("clone", "the container", error))?;
    let Cloned::Parent { pid, pidfd } = cloned else {
        init::run(|| {
            // With a copy of the parent's end it would never learn that the parent has died.
            drop(channel);
            visit.stay();
            // In its cgroup before it joins anything: what it sees as its own is the container's.
            let Ok(Some((ToInit::Prepared, _))) = init_end.receive() else { return };
            match enter(&plan, inside, &init_end) {
                Ok(root) => prepared.go(Init::new(host, root, init_end), Timings::default()),
                Err(error) => {
                    let step = "join-namespaces".to_owned();
                    let object = "the container".to_owned();
                    init::give_up(&init_end, &init::failed(&StepError { step, object, source: error }))
                }
            }
        })
    };
    let process = Unfinished::new(pidfd);
    drop(init_end);
    visit.leave().map_err(|error| failed("leave-process-ids", "the container", error))?;

    host.set_child(pid, in_v2_cgroup).map_err(|error| failed("find-child", format!("/proc/{pid}"), error))?;
    host.run(&plan.after, &mut Timings::default())?;
    channel.send(&ToInit::Prepared, &[]).map_err(|error| failed("hand-over", "the process", error))?;
    let pidfd = process.finish().map_err(|error| failed("clone", "the process", error))?;
    let program = plan.program.name().to_owned();
    Ok((Joining { pid, channel, cgroup: cgroup.clone(), at_gate: plan.at_gate, program, went: false }, pidfd))
}

impl AsFd for Joining {
    /// Readable when [`Joining::advance`] has something to do.
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.channel.as_fd()
    }
}

impl Joining {
    /// Takes the next step. To be called when its descriptor is readable, until it runs or has failed; after a
    /// failure the process ends by itself and is to be reaped.
    ///
    /// # Errors
    /// Which step failed, or why the program could not be executed.
    pub fn advance(&mut self) -> Result<Progress, ProcessError> {
        match hear(&self.channel, &self.program)? {
            Report::Streams(ends) => Ok(Progress::Streams(ends)),
            Report::Ready(_) => {
                super::run_at_gate(&self.at_gate, self.pid, &self.cgroup)?;
                Ok(Progress::AtGate)
            }
            Report::Closed if self.went => Ok(Progress::Runs),
            Report::Closed | Report::Mounted | Report::Hooks => Err(silent(&self.program).into()),
        }
    }

    /// Opens its gate. [`Joining::advance`] tells whether its program could be executed.
    pub fn go(&mut self) -> Result<(), StartError> {
        self.channel.send(&ToInit::Go, &[]).map_err(|source| StartError::Lost { source })?;
        self.went = true;
        Ok(())
    }
}

/// Lets go of the parent's descriptors, hides, joins, and answers the container's root.
fn enter(plan: &ProcessPlan, inside: Inside<'_>, channel: &InitEnd) -> io::Result<OwnedFd> {
    nix::sys::prctl::set_dumpable(false)?;
    let kept = inside.root.iter().chain([&inside.process]).map(AsRawFd::as_raw_fd).chain([channel.number()]);
    close_all_but(plan.preserve.saturating_add(3), kept)?;
    // All at once, judged by the rights this process has now: the network may be the host's to give.
    if inside.namespaces != 0 {
        set_namespace(inside.process, inside.namespaces)?;
    }
    if let Some(root) = inside.root {
        rustix::process::fchdir(root)?;
        rustix::process::chroot(".")?;
    }
    if plan.reaper.is_some() {
        nix::sys::prctl::set_child_subreaper(true)?;
    }
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    Ok(rustix::fs::openat(CWD, "/", flags, Mode::empty())?)
}
