//! Making a container, up to the gate.

use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};

use super::bundle::{self, Loaded};
use super::complete::complete;
use super::error::cannot;
use super::record::{GATE, Record, check_id, start_time};
use super::{Console, OciError, Runtime, console};
use crate::cgroup::{Cgroup, Layout};
use crate::channel::message::ToInit;
use crate::container::Rootfs;
use crate::execute::Timings;
use crate::plan::request::{ProcessRequest, Request};
use crate::plan::{self, HostFacts, Plan, PlanError};
use crate::process::Staging;
use crate::process::clone::one_thread;
use crate::process::report::{Report, hear, silent};
use crate::process::spawn::{self, Given};
use crate::{hook, time};

/// What is asked for besides the configuration.
#[derive(Debug)]
pub struct Create<'a> {
    /// The container's id.
    pub id: &'a str,
    /// The bundle's directory.
    pub bundle: &'a Path,
    /// Gets the process id as text.
    pub pid_file: Option<&'a Path>,
    /// Who gets the terminal, if there is one.
    pub console: Console<'a>,
    /// How many descriptors from 3 on the container's process keeps.
    pub preserve: u32,
}

/// A container whose process waits at the gate.
#[derive(Debug)]
pub struct Created {
    /// Its process, as the host sees it.
    pub pid: i32,
    /// A descriptor of it.
    pub pidfd: OwnedFd,
    /// Master side of its terminal, for [`Console::Caller`].
    pub master: Option<OwnedFd>,
}

impl Runtime {
    /// Makes a container. On error nothing of it is left.
    pub fn create(&self, asked: &Create<'_>) -> Result<Created, OciError> {
        check_id(asked.id)?;
        prepare(asked.preserve)?;
        let loaded = bundle::load(asked.bundle)?;
        let plan = plan_bundle(&loaded, asked)?;
        refuse_labels(&loaded)?;
        let directory = self.make_directory(asked.id)?;
        let mut record = Record {
            id: asked.id.to_owned(),
            bundle: loaded.directory,
            rootfs: loaded.root,
            pid: 0,
            started: 0,
            cgroup_made: !Cgroup::open(&plan.cgroup)?.exists(),
            cgroup: plan.cgroup.clone(),
            created: time::rfc3339(time::now_ns()),
            spec: loaded.spec,
        };
        // The error to report is the one that led here.
        make(&plan, &mut record, &directory, asked).inspect_err(|_| drop(self.destroy(&record)))
    }

    fn make_directory(&self, id: &str) -> Result<PathBuf, OciError> {
        use std::os::unix::fs::DirBuilderExt;
        let mut builder = std::fs::DirBuilder::new();
        builder.mode(0o700);
        let directory = self.directory(id);
        builder
            .recursive(true)
            .create(&self.root)
            .map_err(cannot(format!("create {}", self.root.display())))?;
        match builder.recursive(false).create(&directory) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                Err(OciError::Exists(id.to_owned()))
            }
            made => made.map_err(cannot(format!("create {}", directory.display()))).map(|()| directory),
        }
    }
}

/// Before anything is cloned: one thread, and no descriptor that the program would inherit by accident.
pub(super) fn prepare(preserve: u32) -> Result<(), OciError> {
    one_thread().map_err(cannot("create a process"))?;
    crate::sys::task::close_on_exec_from(preserve.saturating_add(3))
        .map_err(cannot("prepare the descriptors"))
}

fn plan_bundle(loaded: &Loaded, asked: &Create<'_>) -> Result<Plan, OciError> {
    let (spec, cgroup) = complete(&loaded.spec, asked.id)?;
    let process = spec.process().as_ref().ok_or_else(|| PlanError::new("process", "is missing"))?;
    console::check(&asked.console, process.terminal().unwrap_or(false))?;
    let request = Request {
        id: asked.id,
        oci: &spec,
        process: ProcessRequest::of_command_line(process, &spec, asked.preserve),
        cgroup,
        rootfs: &Rootfs::Directory { path: loaded.root.clone(), read_only: false },
        bundle: &loaded.directory,
        host_files: None,
    };
    Ok(plan::container(&request, HostFacts { network_given: false, cgroup_v1: Layout::detect()?.is_v1() })?)
}

/// Carries out the plan and keeps the record up to date. On error the process is gone.
fn make(plan: &Plan, record: &mut Record, directory: &Path, asked: &Create<'_>) -> Result<Created, OciError> {
    record.write(directory)?;
    let staging = Staging::open(directory)?;
    let cgroup = staging.cgroup(&plan.cgroup)?;
    let gate = listen(directory).map_err(cannot("create the start socket"))?;
    let given = Given { gate: Some(gate), hook_state: Some(record.hook_state()), ..Given::default() };
    let mut making = spawn::begin(plan, given, &cgroup, &staging, &mut Timings::default())?;
    record.pid = making.pid;
    record.started = start_time(making.pid).map_or(0, |(started, _)| started);
    let mut master = None;
    loop {
        match hear(&making.channel, plan.process.program.name())? {
            Report::Streams(ends) => master = console::hand_over(&asked.console, ends.terminal)?,
            Report::Mounted => {
                run_hooks(record)?;
                making.channel.send(&ToInit::Prepared, &[]).map_err(cannot("continue after the hooks"))?;
            }
            Report::Ready(_) => break,
            Report::Hooks | Report::Closed => return Err(silent(asked.id).into()),
        }
    }
    making.host.run(&plan.process.at_gate, &mut Timings::default())?;
    record.write(directory)?;
    if let Some(path) = asked.pid_file {
        write_pid(path, record.pid).map_err(cannot(format!("write {}", path.display())))?;
    }
    let pidfd = making.process.finish().map_err(cannot("keep a descriptor"))?;
    Ok(Created { pid: record.pid, pidfd, master })
}

/// Those that run in the runtime's own namespaces.
fn run_hooks(record: &Record) -> Result<(), OciError> {
    let Some(hooks) = record.spec.hooks() else { return Ok(()) };
    let state = record.hook_state().in_runtime("creating", record.pid);
    for hooks in [hooks.prestart(), hooks.create_runtime()] {
        hook::run_all(hooks.as_deref().unwrap_or_default(), &state)?;
    }
    Ok(())
}

/// A label the kernel does not know would leave the program without the confinement asked for.
fn refuse_labels(loaded: &Loaded) -> Result<(), OciError> {
    let Some(process) = loaded.spec.process() else { return Ok(()) };
    let asked = |label: &Option<String>| label.as_ref().is_some_and(|label| !label.is_empty());
    let missing = |field: &str, module: &str| {
        Err(OciError::Usage(format!("config.json: process.{field}: this kernel runs without {module}")))
    };
    let enabled = std::fs::read_to_string("/sys/module/apparmor/parameters/enabled").unwrap_or_default();
    if asked(process.apparmor_profile()) && enabled.trim() != "Y" {
        return missing("apparmorProfile", "AppArmor");
    }
    if asked(process.selinux_label()) && !Path::new("/sys/fs/selinux/enforce").exists() {
        return missing("selinuxLabel", "SELinux");
    }
    Ok(())
}

/// By a short name: the path of a socket has at most 107 bytes, that of a state directory may have more.
fn listen(directory: &Path) -> io::Result<OwnedFd> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let directory = rustix::fs::open(directory, flags, Mode::empty())?;
    let flags = SocketFlags::CLOEXEC;
    let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::SEQPACKET, flags, None)?;
    rustix::net::bind(&socket, &gate_address(&directory)?)?;
    rustix::net::listen(&socket, 1)?;
    Ok(socket)
}

/// The gate's address while `directory` is open.
pub(super) fn gate_address(directory: &OwnedFd) -> io::Result<SocketAddrUnix> {
    use std::os::fd::AsRawFd;
    Ok(SocketAddrUnix::new(format!("/proc/self/fd/{}/{GATE}", directory.as_raw_fd()))?)
}

/// Whole or not at all: whoever waits for the file reads it as soon as it is there.
pub(super) fn write_pid(path: &Path, pid: i32) -> io::Result<()> {
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    std::fs::write(&new, pid.to_string())?;
    std::fs::rename(&new, path)
}
