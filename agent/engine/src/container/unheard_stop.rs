//! Stops a container whose first process cannot hear its stop signal, without waiting out the grace period.
//!
//! The kernel drops a signal for the first process of a PID namespace unless that process has asked for it, and the shell of
//! `CMD a && b` has not. So the signal goes to the programs below it that handle it. Where there are none, waiting helps
//! nobody once the last client has left.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use agent_runtime::cgroup::Cgroup;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::record::Entry;
use crate::EngineConfig;
use crate::network::sockets;

/// A process that waits for signals shows that in one of two places, and may move from one to the other between two reads.
/// So it takes this many looks in a row to know that nobody listens.
const LOOKS: u32 = 3;
const LOOK_INTERVAL: Duration = Duration::from_millis(10);
/// Many programs drop their requests at the stop signal, so it waits for the clients. A pool's connections never end, and
/// the program keeps the other half of the grace period.
const MAX_CLIENT_WAIT: Duration = Duration::from_secs(container_spec::defaults::STOP_GRACE.as_secs() / 2);

/// A shell takes signals only by handlers, which /proc/PID/status shows.
const SHELLS: [&str; 4] = ["sh", "ash", "dash", "bash"];

/// A container that is known not to hear its stop signal.
#[derive(Clone, Debug)]
pub(crate) struct UnheardStop {
    first: i32,
    cgroup: String,
    signal: i32,
}

impl UnheardStop {
    /// `None` if the container hears the signal or may do so, or if it has a grace period of its own. This has to be asked
    /// before the signal is sent, since many programs remove their handler when it has run.
    pub(crate) async fn detect(config: &EngineConfig, entry: &Entry) -> Option<Self> {
        let stop = {
            let record = &entry.live().record;
            if record.config.stop_grace.is_some() {
                return None;
            }
            Self { first: record.life.pid?, cgroup: record.cgroup(config), signal: record.stop_signal }
        };

        for look in 0..LOOKS {
            if look > 0 {
                sleep(LOOK_INTERVAL).await;
            }
            let first = spawn_blocking(move || Process::read(stop.first, stop.signal)).await.ok()??;
            // Any other process dies of a signal that it does not handle.
            if first.hears || !first.is_first_of_namespace {
                return None;
            }
        }
        Some(stop)
    }

    /// Passes the signal on, and returns once nobody is left who handles it or is being served.
    pub(crate) async fn until_nobody_is_left(&self) {
        let began = Instant::now();
        let mut signalled = BTreeSet::new();
        let mut empty_looks = 0;

        while empty_looks < LOOKS {
            let stop = self.clone();
            let is_overdue = began.elapsed() >= MAX_CLIENT_WAIT;
            let look = spawn_blocking(move || (stop.look(&mut signalled, is_overdue), signalled));
            let Ok((is_anybody_left, known)) = look.await else { return std::future::pending().await };

            signalled = known;
            empty_looks = if is_anybody_left { 0 } else { empty_looks + 1 };
            sleep(LOOK_INTERVAL.max(began.elapsed() / 20)).await;
        }
    }

    /// Signals the programs whose turn it is, and answers whether there is still a reason to wait.
    fn look(&self, signalled: &mut BTreeSet<i32>, is_overdue: bool) -> bool {
        let Ok(cgroup) = Cgroup::open(&self.cgroup) else { return true };
        let has_clients = sockets::has_clients(self.first);
        if has_clients && !is_overdue {
            return true;
        }

        let pids = cgroup.all_processes().into_iter();
        let processes: BTreeMap<i32, Process> =
            pids.filter_map(|pid| Some((pid, Process::read(pid, self.signal)?))).collect();
        let listeners = listeners(&processes, self.first, signalled);
        for pid in &listeners {
            if signalled.insert(*pid) {
                self.send(*pid, &cgroup);
            }
        }
        has_clients || !listeners.is_empty()
    }

    fn send(&self, pid: i32, cgroup: &Cgroup) -> Option<()> {
        let process = pidfd_open(Pid::from_raw(pid)?, PidfdFlags::empty()).ok()?;
        // The number may have become another process's since it was read.
        if !cgroup.all_processes().contains(&pid) {
            return None;
        }
        pidfd_send_signal(process, Signal::from_named_raw(self.signal)?).ok()
    }
}

/// The uppermost processes below `first` that handle the signal or have got it. Their children are theirs to stop.
fn listeners(processes: &BTreeMap<i32, Process>, first: i32, signalled: &BTreeSet<i32>) -> Vec<i32> {
    let mut children: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for (pid, process) in processes {
        children.entry(process.parent).or_default().push(*pid);
    }

    let mut listeners = Vec::new();
    let mut waiting = vec![first];
    while let Some(pid) = waiting.pop() {
        if signalled.contains(&pid) || processes.get(&pid).is_some_and(|process| process.hears) {
            listeners.push(pid);
        } else {
            waiting.extend(children.remove(&pid).unwrap_or_default());
        }
    }
    listeners
}

#[derive(Debug, PartialEq, Eq)]
struct Process {
    parent: i32,
    is_first_of_namespace: bool,
    /// The process handles the signal, waits for it or ignores it on purpose; or the kernel does not say.
    hears: bool,
}

impl Process {
    /// `None` if it has ended.
    fn read(pid: i32, signal: i32) -> Option<Self> {
        let status = std::fs::read(format!("/proc/{pid}/status")).ok()?;
        let sleeps_in = std::fs::read_to_string(format!("/proc/{pid}/wchan")).unwrap_or_default();
        Self::parse(&String::from_utf8_lossy(&status), &sleeps_in, signal)
    }

    fn parse(status: &str, sleeps_in: &str, signal: i32) -> Option<Self> {
        let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(":\t"));
        let state = field("State")?;
        if state.starts_with('Z') && field("Threads") == Some("1") {
            return None;
        }

        let bit = 1_u64.checked_shl(u32::try_from(signal - 1).ok()?)?;
        let has_bit = |name: &str| {
            let mask = field(name).and_then(|mask| u64::from_str_radix(mask, 16).ok());
            mask.is_none_or(|mask| mask & bit != 0)
        };
        // During sigtimedwait, as in tini, the masks leave out the signals that are awaited.
        let is_unknown =
            ["", "0"].contains(&sleeps_in) && !state.starts_with('R') && !SHELLS.contains(&field("Name")?);
        let may_wait = sleeps_in.contains("sigtimedwait") || is_unknown;

        Some(Self {
            parent: field("PPid")?.parse().ok()?,
            is_first_of_namespace: field("NSpid").is_some_and(|numbers| numbers.ends_with("\t1")),
            hears: ["SigCgt", "SigBlk", "SigIgn"].into_iter().any(has_bit) || may_wait,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIGTERM: i32 = 15;

    fn hears(name: &str, caught: u64, sleeps_in: &str) -> bool {
        let status = format!(
            "Name:\t{name}\nState:\tS (sleeping)\nPPid:\t7\nNSpid:\t99\t1\nSigBlk:\t0\nSigIgn:\t0\nSigCgt:\t{caught:016x}\n"
        );
        Process::parse(&status, sleeps_in, SIGTERM).unwrap().hears
    }

    #[test]
    fn a_process_is_deaf_only_if_the_kernel_says_so() {
        assert!(!hears("sh", 0x1_0002, "do_wait"));
        assert!(!hears("sh", 0x1_0002, "0"));
        assert!(!hears("python3", 0x2, "do_poll.constprop.0"));

        assert!(hears("sh", 0x1_4002, "do_wait"));
        assert!(hears("tini", 0, "do_sigtimedwait.isra.0"));
        assert!(hears("tini", 0, "0"));
    }

    #[test]
    fn the_signal_goes_through_shells_to_a_server_and_not_to_its_workers() {
        let tree = [(1, 0, false), (2, 1, false), (3, 2, true), (4, 3, true), (5, 1, false), (6, 0, true)];
        let processes = tree
            .map(|(pid, parent, hears)| (pid, Process { parent, is_first_of_namespace: pid == 1, hears }));
        let processes = BTreeMap::from(processes);

        assert_eq!(listeners(&processes, 1, &BTreeSet::new()), [3]);
        // It has removed its handler, and is still shutting down.
        assert_eq!(listeners(&processes, 1, &BTreeSet::from([5])), [5, 3]);
    }
}
