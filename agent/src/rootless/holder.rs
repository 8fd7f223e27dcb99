//! The holder (`agent holder`): the process that makes a rootless agent's namespaces and keeps their uplink running. It ends
//! when there is neither an agent nor a keeper.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use agent_engine::new_namespaces;
use agent_node::rootless::NETWORK;
use agent_routes::router;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_bind, mount_change};
use rustix::process::{FlockType, PidfdFlags, Signal, fcntl_getlk, pidfd_open, pidfd_send_signal};
use rustix::thread::{ThreadNameSpaceType as Namespaces, move_into_thread_name_spaces};

use super::ids::Ids;
use super::uplink::Uplink;
use super::{Error, own_cgroup, scope};

/// Locked by the holder, in the way that tells its process ID.
const HOLDER_LOCK: &str = "holder.lock";
/// Shared by the agents that use the namespaces. The holder has it alone when it ends.
const USE_LOCK: &str = "rootless.lock";
const CGROUPS: &str = "/sys/fs/cgroup";
/// What containers with `--ipc host` and `--uts host` share. Nobody could follow them into the host's own.
const SHARED: Namespaces =
    Namespaces::INTER_PROCESS_COMMUNICATION.union(Namespaces::HOST_NAME_AND_NIS_DOMAIN_NAME);
const READY: &str = "ready";
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// An agent's hold on its namespaces.
#[derive(Debug)]
pub struct Holder {
    process: OwnedFd,
    in_use: File,
    data_dir: PathBuf,
    /// The kernel names this program's file by these mounts, and wrongly once they are gone.
    _former_mounts: File,
}

impl Holder {
    pub(super) fn find_or_start(
        program: &Path,
        data_dir: &Path,
        run_dir: &Path,
        has_systemd: bool,
    ) -> Result<Self, Error> {
        let lock = || -> io::Result<[File; 2]> {
            let in_use = File::create(run_dir.join(USE_LOCK))?;
            in_use.lock_shared()?;
            let starting = File::open(run_dir)?;
            starting.lock()?;
            Ok([in_use, starting])
        };
        let [in_use, _starting] = lock().map_err(Error::cannot(&format!("lock {}", run_dir.display())))?;
        if find(run_dir).is_err() {
            kill_orphans(run_dir)?;
            start(program, data_dir, run_dir, has_systemd)?;
        }
        let process = find(run_dir).map_err(Error::cannot("find the process that holds the namespaces"))?;
        let mounts = File::open("/proc/self/ns/mnt").map_err(Error::cannot("open /proc/self/ns/mnt"))?;
        Ok(Self { process, in_use, data_dir: data_dir.to_owned(), _former_mounts: mounts })
    }

    /// All namespaces but the network's.
    pub(super) fn enter(&self) -> io::Result<()> {
        let here = std::env::current_dir();
        move_into_thread_name_spaces(self.process.as_fd(), Namespaces::USER | Namespaces::MOUNT | SHARED)?;
        // For relative paths. After `su` it may be another user's, where those lead nowhere anyway.
        let _ = here.and_then(std::env::set_current_dir);
        Ok(())
    }
}

impl Drop for Holder {
    /// An agent that has stopped its containers leaves nothing running.
    fn drop(&mut self) {
        if !has_keeper(&self.data_dir) && self.in_use.unlock().is_ok() {
            wait_for_exit(&self.process);
        }
    }
}

fn find(run_dir: &Path) -> io::Result<OwnedFd> {
    let lock = fcntl_getlk(File::open(run_dir.join(HOLDER_LOCK))?, &FlockType::ReadLock.into())?;
    Ok(pidfd_open(lock.and_then(|lock| lock.pid).ok_or(io::ErrorKind::NotFound)?, PidfdFlags::empty())?)
}

fn start(program: &Path, data_dir: &Path, run_dir: &Path, has_systemd: bool) -> Result<(), Error> {
    let mut command = Command::new(program);
    if has_systemd {
        // Units stop in reverse: the agent stops its containers before systemd would.
        command = scope(&["Delegate=yes", "TasksMax=infinity", "Before=roadstead-agent.service"]);
        command.arg(program);
    }
    command.arg("holder").args([data_dir, run_dir]).args(has_systemd.then_some("delegated"));
    command.current_dir("/").stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let output = command.spawn().map_err(Error::cannot("start the agent's program"))?.stdout;
    match output.and_then(|output| BufReader::new(output).lines().next()?.ok()) {
        Some(answer) if answer == READY => Ok(()),
        answer => {
            Err(Error(answer.unwrap_or_else(|| "the process that makes the namespaces has died".to_owned())))
        }
    }
}

/// Ends what a killed holder left. It cannot be reached from new namespaces, so its containers would run twice.
fn kill_orphans(run_dir: &Path) -> Result<(), Error> {
    if is_locked(&run_dir.join("agent.lock")) {
        return Err(Error(format!("another agent uses {}; stop that one first", run_dir.display())));
    }
    let kill = || -> io::Result<()> {
        for socket in ["keeper.sock", router::SOCKET] {
            if let Ok(stream) = UnixStream::connect(run_dir.join(socket)) {
                let process =
                    pidfd_open(rustix::net::sockopt::socket_peercred(stream)?.pid, PidfdFlags::empty())?;
                pidfd_send_signal(&process, Signal::KILL)?;
                wait_for_exit(&process);
            }
        }
        // pasta ends when this file goes.
        let _absent = fs::remove_file(run_dir.join(NETWORK));
        agent_engine::kill_tracked(run_dir)
    };
    kill().map_err(Error::cannot("end the containers of an earlier agent"))
}

/// For two seconds at most.
fn wait_for_exit(process: &OwnedFd) {
    let _ = poll(&mut [PollFd::new(process, PollFlags::IN)], Some(&Timespec { tv_sec: 2, tv_nsec: 0 }));
}

fn has_keeper(data_dir: &Path) -> bool {
    is_locked(&data_dir.join("keeper.lock"))
}

fn is_locked(path: &Path) -> bool {
    File::open(path).is_ok_and(|file| file.try_lock_shared().is_err())
}

/// The program `agent holder DATA-DIR RUN-DIR [delegated]`. It prints one line: that it is ready, or why not.
pub fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().skip(2).collect();
    let [data_dir, run_dir, delegated @ ..] = &arguments[..] else { return ExitCode::from(2) };
    let Err(Error(reason)) = hold(data_dir.into(), Path::new(run_dir), !delegated.is_empty()) else {
        return ExitCode::SUCCESS;
    };
    // The agent may be gone.
    let _ = writeln!(io::stdout(), "{reason}");
    ExitCode::FAILURE
}

fn hold(data_dir: PathBuf, run_dir: &Path, is_delegated: bool) -> Result<(), Error> {
    rustix::process::setsid().map_err(Error::cannot("leave the terminal"))?;
    Ids::read().become_root()?;
    make_namespaces(run_dir).map_err(Error::cannot("create namespaces"))?;
    mount_cgroups(is_delegated).map_err(Error::cannot("set up cgroups"))?;
    let mut uplink = Uplink::start(run_dir).map_err(Error::cannot("start pasta or slirp4netns"))?;
    let in_use = File::open(run_dir.join(USE_LOCK)).map_err(Error::cannot("open a lock"))?;
    let own_lock = File::create(run_dir.join(HOLDER_LOCK)).map_err(Error::cannot("create a lock"))?;
    fcntl_lock(&own_lock, FlockOperation::NonBlockingLockExclusive).map_err(Error::cannot("take a lock"))?;
    writeln!(io::stdout(), "{READY}").map_err(Error::cannot("answer"))?;

    let (sender, unused) = mpsc::channel();
    std::thread::spawn(move || sender.send(until_unused(in_use, &data_dir)));
    let _locked = loop {
        match unused.recv_timeout(CHECK_EVERY) {
            Err(RecvTimeoutError::Timeout) if uplink.is_running() => {}
            Err(RecvTimeoutError::Timeout) => uplink = Uplink::start(run_dir).unwrap_or(uplink),
            locked => break locked,
        }
    };
    // Before the next agent is let in.
    drop(uplink);
    drop(own_lock);
    Ok(())
}

/// Returns with the lock held.
fn until_unused(lock: File, data_dir: &Path) -> io::Result<File> {
    loop {
        lock.lock()?;
        if !has_keeper(data_dir) {
            return Ok(lock);
        }
        lock.unlock()?;
        std::thread::sleep(CHECK_EVERY);
    }
}

/// This process itself stays in the host's network, where the uplink runs.
fn make_namespaces(run_dir: &Path) -> io::Result<()> {
    new_namespaces(SHARED)?;
    // They still receive what the host mounts, and now pass it on to containers that ask for that.
    mount_change("/", MountPropagationFlags::SHARED | MountPropagationFlags::REC)?;
    let network = run_dir.join(NETWORK);
    File::create(&network)?;
    let made = std::thread::spawn(move || {
        new_namespaces(Namespaces::NETWORK)?;
        Ok(mount_bind("/proc/thread-self/ns/net", network)?)
    });
    made.join().unwrap_or_else(|_| Err(io::ErrorKind::Other.into()))
}

/// Covers the host's cgroups with the one that systemd has delegated, or else with an empty directory.
fn mount_cgroups(is_delegated: bool) -> io::Result<()> {
    let places =
        ["", "/unified"].map(|hierarchy| PathBuf::from(format!("{CGROUPS}{hierarchy}{}", own_cgroup())));
    let Some(own) = places.iter().find(|place| is_delegated && place.join("cgroup.controllers").exists())
    else {
        return Ok(mount("tmpfs", CGROUPS, "tmpfs", MountFlags::RDONLY, None)?);
    };
    // A cgroup with processes cannot hand controllers down.
    fs::create_dir(own.join("holder"))?;
    fs::write(own.join("holder/cgroup.procs"), "0")?;
    Ok(mount_bind(own, CGROUPS)?)
}
