//! The processes of rootless containers, noted as empty files in a directory for each cgroup.
//!
//! A user may have no cgroups, and then these stand in for them: a container is its noted processes and their descendants.
//! With cgroups they still tell what is left of containers whose namespaces were lost.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, OnceLock};
use std::time::{Duration, Instant};

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use super::Sample;

/// In the agent's run directory.
const DIRECTORY: &str = "processes";
/// Exists while the container is paused.
const FROZEN: &str = "frozen";
/// How long a process may take to obey a signal that it cannot ignore.
const TIMEOUT: Duration = Duration::from_secs(5);
/// `/proc` counts CPU time in hundredths of a second.
const TICK_NS: u64 = 10_000_000;

static ROOT: OnceLock<PathBuf> = OnceLock::new();
static BOOT: LazyLock<String> =
    LazyLock::new(|| fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default());

/// Makes this process note the processes of containers in `run_dir`, and look for them there.
pub fn track_processes(run_dir: &Path) {
    ROOT.get_or_init(|| run_dir.join(DIRECTORY));
}

/// Kills all processes that are noted in `run_dir`, and waits until they are gone.
pub fn kill_tracked(run_dir: &Path) -> io::Result<()> {
    Tracked(run_dir.join(DIRECTORY)).remove()
}

/// Whether the process is noted for the container with this ID.
pub(super) fn is_noted(pid: i32, id: &str) -> bool {
    let is_below = |root: Tracked| {
        Process::read(pid).is_some_and(|process| root.has(&format!("{id}/{}", process.name())))
    };
    Tracked::of("").is_some_and(is_below)
}

/// The directory of one cgroup.
#[derive(Debug)]
pub(super) struct Tracked(PathBuf);

impl Tracked {
    /// `None` unless processes are tracked.
    pub(super) fn of(cgroup: &str) -> Option<Self> {
        ROOT.get().map(|root| Self(root.join(cgroup)))
    }

    pub(super) fn add(&self, pid: i32) -> io::Result<()> {
        fs::create_dir_all(&self.0)?;
        for stale in self.names(false).filter(|name| name != FROZEN && Process::named(name).is_none()) {
            fs::remove_file(self.0.join(stale))?;
        }
        fs::write(self.0.join(Process::read(pid).ok_or(io::ErrorKind::NotFound)?.name()), "")
    }

    pub(super) fn pids(&self) -> Vec<i32> {
        self.processes().iter().map(|process| process.pid).collect()
    }

    pub(super) fn children(&self) -> impl Iterator<Item = String> {
        self.names(true)
    }

    /// Memory that processes share counts for each of them.
    pub(super) fn sample(&self) -> Sample {
        let page = nix::unistd::sysconf(nix::unistd::SysconfVar::PAGE_SIZE).ok().flatten().unwrap_or(4096);
        let processes = self.processes();
        let sum = |figure: fn(&Process) -> u64| processes.iter().map(figure).sum::<u64>();
        Sample {
            cpu_ns: sum(|process| process.ticks).saturating_mul(TICK_NS),
            memory_bytes: sum(|process| process.pages).saturating_mul(page.unsigned_abs()),
            pids: sum(|process| process.threads),
            block_io: None,
        }
    }

    /// Parents stop first and go on last, so that a shell does not see its child stopped.
    pub(super) fn freeze(&self) -> io::Result<()> {
        fs::write(self.0.join(FROZEN), "")?;
        self.signal_until(Signal::STOP, |process| process.is_stopped)
            .or_else(|error| self.thaw().and(Err(error)))
    }

    pub(super) fn thaw(&self) -> io::Result<()> {
        self.processes().iter().rev().for_each(|process| process.signal(Signal::CONT));
        unless_absent(fs::remove_file(self.0.join(FROZEN)))
    }

    pub(super) fn is_frozen(&self) -> bool {
        self.0.join(FROZEN).exists()
    }

    /// Kills what is left in it and below it. Absence is success.
    pub(super) fn remove(&self) -> io::Result<()> {
        self.children().try_for_each(|name| Self(self.0.join(name)).remove())?;
        self.signal_until(Signal::KILL, |_| false)?;
        unless_absent(fs::remove_dir_all(&self.0))
    }

    /// At any depth.
    fn has(&self, path: &str) -> bool {
        self.0.join(path).exists() || self.children().any(|name| Self(self.0.join(name)).has(path))
    }

    fn signal_until(&self, signal: Signal, has_obeyed: fn(&Process) -> bool) -> io::Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let mut left = self.processes();
            left.retain(|process| !has_obeyed(process));
            let Some(first) = left.first() else { return Ok(()) };
            if Instant::now() > deadline {
                return Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    format!("process {} does not stop", first.pid),
                ));
            }
            left.iter().for_each(|process| process.signal(signal));
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Parents before their children.
    fn processes(&self) -> Vec<Process> {
        let mut found: Vec<Process> = self.names(false).filter_map(|name| Process::named(&name)).collect();
        let mut next = 0;
        while let Some(parent) = found.get(next) {
            found.extend(parent.children());
            next += 1;
        }
        found
    }

    fn names(&self, of_directories: bool) -> impl Iterator<Item = String> {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        entries
            .filter(move |entry| entry.file_type().is_ok_and(|kind| kind.is_dir() == of_directories))
            .filter_map(|entry| entry.file_name().into_string().ok())
    }
}

fn unless_absent(removed: io::Result<()>) -> io::Result<()> {
    removed.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// A living process, as `/proc/PID/stat` shows it.
#[derive(Debug, PartialEq, Eq)]
struct Process {
    pid: i32,
    started: u64,
    is_stopped: bool,
    ticks: u64,
    pages: u64,
    threads: u64,
}

impl Process {
    fn read(pid: i32) -> Option<Self> {
        Self::parse(pid, &String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/stat")).ok()?))
    }

    fn parse(pid: i32, stat: &str) -> Option<Self> {
        let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
        // Numbered as in proc_pid_stat(5).
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        let state = *fields.first()?;
        let threads = field(20)?;
        (!matches!(state, "Z" | "X") || threads > 1).then_some(Self {
            pid,
            started: field(22)?,
            is_stopped: matches!(state, "T" | "t"),
            ticks: (14..=17).filter_map(field).sum(),
            pages: field(24)?,
            threads,
        })
    }

    /// Unlike its ID, this is never another process's.
    fn name(&self) -> String {
        format!("{}.{}.{}", self.pid, self.started, BOOT.trim())
    }

    fn named(name: &str) -> Option<Self> {
        Self::read(name.split('.').next()?.parse().ok()?).filter(|process| process.name() == name)
    }

    fn children(&self) -> Vec<Self> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.pid)).into_iter().flatten().flatten();
        let listed: String =
            threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok()).collect();
        listed.split_whitespace().filter_map(|pid| Self::read(pid.parse().ok()?)).collect()
    }

    fn signal(&self, signal: Signal) {
        let handle = Pid::from_raw(self.pid).and_then(|pid| pidfd_open(pid, PidfdFlags::empty()).ok());
        if let Some(handle) = handle.filter(|_| Self::named(&self.name()).is_some()) {
            // It may have ended just now.
            let _ = pidfd_send_signal(handle, signal);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_pass_for_the_fields_after_it() {
        let stat = "7 (a) Z 1) T 1 7 7 0 -1 0 0 0 0 0 1 2 3 4 20 0 1 0 555 4096 9 0";
        let read = Process { pid: 7, started: 555, is_stopped: true, ticks: 10, pages: 9, threads: 1 };
        assert_eq!(Process::parse(7, stat), Some(read));
        assert_eq!(Process::parse(7, &stat.replace('T', "Z")), None);
    }

    #[test]
    fn a_reused_process_id_is_not_the_noted_process() {
        let own = Process::read(rustix::process::getpid().as_raw_pid()).unwrap();
        assert!(Process::named(&own.name()).is_some());
        assert!(Process::named(&format!("{}.{}.another-boot", own.pid, own.started)).is_none());
        assert!(Process::named(&Process { started: own.started - 1, ..own }.name()).is_none());
    }
}
