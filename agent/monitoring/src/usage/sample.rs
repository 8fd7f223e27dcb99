//! Turns two readings of the counters into the rates that the controller gets.

use std::collections::BTreeMap;
use std::time::Instant;

use agent_engine::container::usage::{Meter, Sample};
use agent_engine::{BlockIo, Interface};
use agent_router::{LATENCY_BOUNDS, Requests};
use proto::v1::{RouteSample, UsageFigures, UsageSample};

use super::host::Host;
use super::volumes::Size;

/// All counters at one moment.
#[derive(Debug)]
pub(super) struct Reading {
    pub(super) at: Instant,
    /// The same as Unix time.
    pub(super) at_ms: u64,
    pub(super) host: Host,
    pub(super) tasks: BTreeMap<String, Task>,
    pub(super) volumes: BTreeMap<String, Size>,
    pub(super) routes: Option<Vec<Requests>>,
}

#[derive(Debug, Default)]
pub(super) struct Task {
    started_at_ms: u64,
    cgroup: Sample,
    memory_limit_bytes: Option<u64>,
    received_bytes: Option<u64>,
    sent_bytes: Option<u64>,
}

impl Task {
    /// With its ID; `None` for a container that is no task's.
    pub(super) fn read(meter: &Meter) -> Option<(String, Self)> {
        let id = meter.container.config.task.clone()?;
        let interfaces = meter.interfaces();
        let task = Self {
            started_at_ms: meter.container.started_at_ms?,
            cgroup: meter.sample()?,
            memory_limit_bytes: meter.container.config.limits.memory_bytes,
            received_bytes: interfaces.as_ref().map(|all| all.values().map(|one| one.received.bytes).sum()),
            sent_bytes: interfaces.as_ref().map(|all| all.values().map(|one| one.sent.bytes).sum()),
        };
        Some((id, task))
    }
}

impl Reading {
    pub(super) fn since(&self, previous: &Self) -> UsageSample {
        let elapsed = self.at.duration_since(previous.at);
        let seconds = elapsed.as_secs_f64();
        let tasks = self.tasks.iter().map(|(id, task)| {
            // The counters of a task that has started since then began at zero.
            let at_start = (task.started_at_ms >= previous.at_ms).then_some(0);
            let rate = |counter: fn(&Task) -> Option<u64>| {
                per_second(counter(task), previous.tasks.get(id).map_or(at_start, counter), seconds)
            };
            let figures = UsageFigures {
                cpu_cores: rate(|task| Some(task.cgroup.cpu_ns)).map(|nanos| nanos / 1e9),
                memory_bytes: Some(task.cgroup.memory_bytes as f64),
                memory_limit_bytes: task.memory_limit_bytes.map(|bytes| bytes as f64),
                received_bytes_per_second: rate(|task| task.received_bytes),
                sent_bytes_per_second: rate(|task| task.sent_bytes),
                read_bytes_per_second: rate(|task| Some(task.cgroup.block_io?.read_bytes)),
                written_bytes_per_second: rate(|task| Some(task.cgroup.block_io?.written_bytes)),
                pids: Some(task.cgroup.pids as f64),
                ..UsageFigures::default()
            };
            (id.clone(), figures)
        });
        let routes = match (&self.routes, &previous.routes) {
            (Some(now), Some(before)) => now.iter().map(|requests| route(requests.since(before))).collect(),
            _ => Vec::new(),
        };
        UsageSample {
            elapsed_ms: elapsed.as_millis().try_into().unwrap_or(u64::MAX),
            node: Some(node(&self.host, &previous.host, seconds)),
            tasks: tasks.collect(),
            volumes: self.volumes.iter().map(|(name, size)| (name.clone(), disk(*size))).collect(),
            routes,
            latency_bounds_seconds: LATENCY_BOUNDS.into(),
        }
    }
}

/// Unknown for a counter that fell.
fn per_second(now: Option<u64>, before: Option<u64>, seconds: f64) -> Option<f64> {
    Some(now?.checked_sub(before?)? as f64 / seconds)
}

/// Device by device: one that appears brings counts of an unknown time.
fn node(now: &Host, before: &Host, seconds: f64) -> UsageFigures {
    let network = |bytes: fn(&Interface) -> u64| {
        let rate = |name| {
            per_second(now.interfaces.get(name).map(bytes), before.interfaces.get(name).map(bytes), seconds)
        };
        now.interfaces.keys().filter_map(rate).reduce(|sum, rate| sum + rate)
    };
    let disks = |bytes: fn(&BlockIo) -> u64| {
        let rate =
            |name| per_second(now.disks.get(name).map(bytes), before.disks.get(name).map(bytes), seconds);
        now.disks.keys().filter_map(rate).reduce(|sum, rate| sum + rate)
    };
    UsageFigures {
        cpu_cores: per_second(now.cpu_ns, before.cpu_ns, seconds).map(|nanos| nanos / 1e9),
        memory_bytes: now.memory_bytes.map(|bytes| bytes as f64),
        memory_limit_bytes: now.memory_total_bytes.map(|bytes| bytes as f64),
        received_bytes_per_second: network(|interface| interface.received.bytes),
        sent_bytes_per_second: network(|interface| interface.sent.bytes),
        read_bytes_per_second: disks(|disk| disk.read_bytes),
        written_bytes_per_second: disks(|disk| disk.written_bytes),
        pids: now.threads.map(|count| count as f64),
        ..now.room.map(|room| disk(room.into())).unwrap_or_default()
    }
}

fn disk(size: Size) -> UsageFigures {
    let disk_limit_bytes = size.limit_bytes.map(|bytes| bytes as f64);
    UsageFigures { disk_bytes: Some(size.bytes as f64), disk_limit_bytes, ..UsageFigures::default() }
}

fn route(requests: Requests) -> RouteSample {
    RouteSample {
        requests: requests.count(),
        errors: requests.errors(),
        latency_buckets: requests.latency_buckets.into(),
        route: requests.route,
        service: requests.service,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn reading(at: Instant, routes: Option<Vec<Requests>>) -> Reading {
        Reading { at, at_ms: 100, host: Host::default(), tasks: [].into(), volumes: [].into(), routes }
    }

    #[test]
    fn counts_of_an_unknown_time_give_no_rate() {
        let task = |name: &str, started_at_ms, seconds: u64| {
            let cgroup = Sample { cpu_ns: seconds * 1_000_000_000, ..Sample::default() };
            (name.to_owned(), Task { started_at_ms, cgroup, ..Task::default() })
        };
        let mut before = reading(Instant::now(), None);
        before.tasks = [task("old", 1, 70), task("gone", 1, 1)].into();
        let requests = Requests { statuses: [0, 7, 0, 0, 2], ..Requests::default() };
        let mut now = reading(before.at + Duration::from_secs(10), Some(vec![requests]));
        now.tasks = [task("old", 1, 75), task("new", 101, 20), task("missed", 1, 900)].into();
        let sample = now.since(&before);
        assert_eq!(
            ["old", "new", "missed"].map(|id| sample.tasks[id].cpu_cores),
            [Some(0.5), Some(2.0), None]
        );
        assert_eq!((sample.tasks.len(), sample.tasks["new"].sent_bytes_per_second), (3, None));
        assert!(sample.routes.is_empty(), "the router did not answer before");
        before.routes = Some(Vec::new());
        let route = now.since(&before).routes.remove(0);
        assert_eq!((route.requests, route.errors), (9, 2));
    }
}
