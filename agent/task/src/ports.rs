//! Follows the ports of a task that routes lead to, from probes of its container, until they accept connections.
//!
//! A program may take long to start, so a closed port times out early only when the program has evidently started: its
//! health check passes, or it listens elsewhere and is idle. Otherwise it has the time that its assignment gives it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use proto::v1::{RoutePorts, TaskAssignment, TaskState};

/// How long a port may stay closed once the health check passes.
const HEALTHY_TIMEOUT_MS: u64 = 30_000;
/// How long a port may stay closed while the program listens elsewhere and is idle.
const IDLE_TIMEOUT_MS: u64 = 60_000;
/// A program that uses more processor time than this within [`IDLE_TIMEOUT_MS`] is not idle.
const MAX_IDLE_CPU_MS: u64 = 1_000;
/// The most listening sockets that a message names.
const MAX_NAMED: usize = 5;

/// One look at a container that runs and, if it has a health check, is healthy.
#[derive(Debug, Clone, Default)]
pub struct Probe {
    /// The ports that accepted a connection.
    pub open: Vec<u32>,
    /// The other ports that were tried.
    pub closed: Vec<u32>,
    /// The TCP sockets on which it listens.
    pub listeners: Vec<SocketAddr>,
    /// Whether it has a health check.
    pub has_health_check: bool,
    /// Milliseconds since 1970.
    pub started_at_ms: u64,
    /// The processor time that it has used so far, if a port is closed.
    pub cpu_ms: u64,
}

/// What there is to report.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Ports {
    /// No route leads to the task.
    #[default]
    None,
    /// A port has not been tried yet.
    Untried,
    /// All have been tried.
    Tried {
        /// How they are.
        state: RoutePorts,
        /// What is wrong, if one is closed.
        problem: Option<String>,
    },
}

/// What the probes of one task have shown.
#[derive(Debug, Default)]
pub struct Watch {
    open: BTreeSet<u32>,
    closed: BTreeSet<u32>,
    /// The sockets that may have been meant instead of the closed ports.
    elsewhere: BTreeSet<SocketAddr>,
    /// When the program last showed that it is still starting; `None` before the first probe.
    active_at_ms: Option<u64>,
    /// Its processor time then.
    cpu_ms: u64,
    timed_out: bool,
    probes: u32,
}

impl Watch {
    /// The ports to try next.
    pub fn missing(&self, task: &TaskAssignment) -> Vec<u32> {
        task.route_ports.iter().copied().filter(|port| !self.open.contains(port)).collect()
    }

    /// How long to wait before that. Requests may be waiting too, so it is short at first.
    pub fn pause(&self, task: &TaskAssignment) -> Duration {
        Duration::from_millis(match self.probes {
            _ if self.ports(task) == Ports::Untried => 0,
            _ if self.timed_out => 2_000,
            // Growing from 2 ms, so that noticing adds little to the time that the program took.
            probes @ 0..30 => 2 + u64::from(probes).pow(2) / 20,
            30..60 => 50,
            _ => 250,
        })
    }

    /// Takes in a probe that ended at `now`, in milliseconds since 1970.
    pub fn note(&mut self, task: &TaskAssignment, probe: Probe, now: u64) {
        let was_waiting = !self.closed.is_empty() && !self.timed_out;
        let is_same_verdict = self.timed_out && self.closed.iter().eq(&probe.closed);
        self.probes = self.probes.saturating_add(1);
        self.open.extend(probe.open);
        self.closed = probe.closed.into_iter().collect();
        // Each change is written to the controllers' log, so nothing more is said about a port that has timed out.
        if is_same_verdict {
            return;
        }
        let is_relevant =
            |socket: &SocketAddr| !socket.ip().is_loopback() || self.closed.contains(&socket.port().into());
        let elsewhere: BTreeSet<SocketAddr> = probe.listeners.into_iter().filter(is_relevant).collect();
        let is_busy = !probe.has_health_check && probe.cpu_ms.saturating_sub(self.cpu_ms) > MAX_IDLE_CPU_MS;
        if self.active_at_ms.is_none() || was_waiting && (is_busy || elsewhere != self.elsewhere) {
            // A task that ran before it got the route, or before this agent started, has had its time.
            let ran_before = self.active_at_ms.is_none() && task.state() >= TaskState::Running;
            self.active_at_ms = Some(if ran_before { probe.started_at_ms } else { now });
            self.cpu_ms = probe.cpu_ms;
        }
        self.elsewhere = elsewhere;
        let quiet_ms = now.saturating_sub(self.active_at_ms.unwrap_or(now));
        let has_started = match probe.has_health_check {
            true => quiet_ms >= HEALTHY_TIMEOUT_MS,
            false => quiet_ms >= IDLE_TIMEOUT_MS && !self.elsewhere.is_empty(),
        };
        let is_late = now.saturating_sub(probe.started_at_ms) >= task.port_timeout_ms;
        self.timed_out = !self.closed.is_empty() && (has_started || is_late);
    }

    /// The state of the ports that `task` names now.
    pub fn ports(&self, task: &TaskAssignment) -> Ports {
        let (open, closed): (Vec<u32>, Vec<u32>) =
            task.route_ports.iter().partition(|port| self.open.contains(port));
        if task.route_ports.is_empty() {
            return Ports::None;
        }
        if !closed.iter().all(|port| self.closed.contains(port)) {
            return Ports::Untried;
        }
        let problem = (!closed.is_empty()).then(|| self.problem(&closed));
        Ports::Tried {
            state: RoutePorts { open, timed_out: self.timed_out && problem.is_some(), closed },
            problem,
        }
    }

    fn problem(&self, closed: &[u32]) -> String {
        let ports: Vec<String> = closed.iter().map(u32::to_string).collect();
        let refused = format!("connection refused on port {}", ports.join(", "));
        if let Some(socket) = self.elsewhere.iter().find(|socket| closed.contains(&socket.port().into())) {
            return format!("{refused}; the task listens on {socket} only, but has to listen on 0.0.0.0");
        }
        let others: BTreeSet<u16> = self.elsewhere.iter().map(SocketAddr::port).collect();
        let others: Vec<String> = others.iter().take(MAX_NAMED).map(u16::to_string).collect();
        match others.is_empty() {
            true => refused,
            false => format!("{refused}; the task listens on port {}", others.join(", ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(state: TaskState) -> TaskAssignment {
        TaskAssignment {
            route_ports: vec![8080],
            port_timeout_ms: 600_000,
            state: state.into(),
            ..TaskAssignment::default()
        }
    }

    fn closed(listeners: &[&str]) -> Probe {
        let listeners = listeners.iter().map(|socket| socket.parse().unwrap()).collect();
        Probe { closed: vec![8080], listeners, ..Probe::default() }
    }

    /// The second in which the port of a new task times out, and what is said then.
    fn verdict(probe: impl Fn(u64) -> Probe) -> (u64, String) {
        let task = task(TaskState::Starting);
        let mut watch = Watch::default();
        let mut timed_out = |second: u64| {
            watch.note(&task, probe(second), second * 1000);
            match watch.ports(&task) {
                Ports::Tried { state, problem } if state.timed_out => Some((second, problem?)),
                _ => None,
            }
        };
        (0..=600).find_map(&mut timed_out).unwrap()
    }

    #[test]
    fn a_program_that_is_still_starting_has_the_whole_time() {
        assert_eq!(verdict(|_| closed(&["127.0.0.11:53"])), (600, "connection refused on port 8080".into()));
        assert_eq!(verdict(|second| Probe { cpu_ms: second * 100, ..closed(&["0.0.0.0:9010"]) }).0, 600);
    }

    #[test]
    fn a_program_that_has_started_on_another_port_or_address_fails_early() {
        let other_port = verdict(|second| if second < 100 { closed(&[]) } else { closed(&["[::]:80"]) });
        assert_eq!(other_port, (160, "connection refused on port 8080; the task listens on port 80".into()));
        let (second, said) = verdict(|_| Probe { has_health_check: true, ..closed(&["127.0.0.1:8080"]) });
        assert_eq!(second, 30);
        assert!(said.contains("listens on 127.0.0.1:8080 only"), "{said}");
    }

    #[test]
    fn a_wrong_route_of_a_task_that_has_long_run_fails_at_once_and_recovers() {
        let task = task(TaskState::Running);
        let mut watch = Watch::default();
        assert_eq!(watch.ports(&task), Ports::Untried);
        watch.note(&task, closed(&["0.0.0.0:80"]), 100_000);
        assert!(matches!(watch.ports(&task), Ports::Tried { state, .. } if state.timed_out));
        watch.note(&task, Probe { open: vec![8080], ..Probe::default() }, 200_000);
        let state = RoutePorts { open: vec![8080], ..RoutePorts::default() };
        assert_eq!(watch.ports(&task), Ports::Tried { state, problem: None });
        assert_eq!(watch.missing(&task), [0; 0]);
    }
}
