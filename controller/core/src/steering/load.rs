//! The latest sample of each node, and the load of one service that they add up to.

use std::collections::{BTreeMap, BTreeSet};

use container_spec::autoscale::Autoscale;

use super::{MAX_SAMPLE_AGE, counts_requests, routers};
use crate::{
    ids::{NodeId, TaskId},
    object::{Service, Task},
    routes::PortState,
    state::State,
    text::one_line,
    time::Timestamp,
};

/// A larger figure is nonsense, and sums of smaller ones stay finite.
const MAX_FIGURE: f64 = 1e18;

/// What a node has measured since its last sample. What it could not measure is absent.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sample {
    /// By the name of the service.
    pub routes: BTreeMap<String, RouteLoad>,
    /// Of the node's own tasks.
    pub tasks: BTreeMap<TaskId, TaskLoad>,
}

/// What one router has sent to one service.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RouteLoad {
    /// Requests that began.
    pub requests_per_second: f64,
    /// The mean number of requests in flight and of upgraded connections.
    pub concurrency: f64,
    /// Those that went to its canary.
    pub canary: CanaryCounts,
    /// The addresses of the tasks that have an open request or an upgraded connection.
    pub busy: BTreeSet<core::net::IpAddr>,
}

/// The requests that one router has sent to a canary since that began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CanaryCounts {
    /// [`crate::UpdateStatus::started_in`] of its update.
    pub id: u64,
    /// All of them.
    pub requests: u64,
    /// Those that got a 5xx, no response or only a part of one.
    pub errors: u64,
    /// Further ones that have waited for seconds, and have not ended.
    pub slow: u64,
}

/// The load of one task.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TaskLoad {
    /// Its CPU usage.
    pub cpu_cores: Option<f64>,
    /// The value of its gauge.
    pub metric: Option<f64>,
    /// Why the gauge could not be read.
    pub metric_error: String,
    /// Connections to it that are open or new, other than those of routers.
    pub connections: Option<u32>,
}

/// What a service can be scaled by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Signal {
    Cpu,
    Rps,
    Concurrency,
    Metric,
}

/// The load of a whole service. Whatever is unknown is left out, so the real load is at least this.
#[derive(Debug, Default)]
pub(super) struct Load {
    pub(super) totals: BTreeMap<Signal, f64>,
    /// Whether a request has begun or was open since the last step.
    pub(super) has_requests: bool,
    /// The name of a task that is left out because it is starting or warming up.
    pub(super) starting: Option<String>,
    /// What should have been reported and was not.
    pub(super) missing: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct Samples {
    latest: BTreeMap<NodeId, (Timestamp, Sample)>,
    /// The services that had requests since the last step, also in a sample that a later one has replaced.
    pub(super) requested: BTreeSet<String>,
}

impl Samples {
    /// Keeps only sane figures, of what the node may speak for.
    pub(super) fn insert(&mut self, state: &State, node: NodeId, mut sample: Sample, now: Timestamp) {
        let is_sane = |figure: &f64| (0.0..MAX_FIGURE).contains(figure);
        sample.routes.retain(|name, load| {
            [load.requests_per_second, load.concurrency].iter().all(is_sane)
                && state.is_router(&node)
                && state.service_by_name(name).is_some_and(|service| counts_requests(service))
        });
        sample.tasks.retain(|id, _| state.task(id).is_some_and(|task| task.node == Some(node)));
        for load in sample.tasks.values_mut() {
            load.cpu_cores = load.cpu_cores.filter(is_sane);
            load.metric = load.metric.filter(is_sane);
            load.metric_error = one_line(&load.metric_error);
        }
        let busy = sample.routes.iter().filter(|(_, load)| load.requests_per_second + load.concurrency > 0.0);
        self.requested.extend(busy.map(|(name, _)| name.clone()));
        let used = sample
            .tasks
            .iter()
            .filter(|(_, load)| load.connections > Some(0))
            .filter_map(|(id, _)| state.task(id));
        self.requested.extend(used.map(|task| task.spec.service_name.clone()));
        self.latest.insert(node, (now, sample));
    }

    pub(super) fn expire(&mut self, now: Timestamp) {
        self.latest.retain(|_, (at, _)| now.since(*at).max(at.since(now)) <= MAX_SAMPLE_AGE);
    }

    pub(super) fn route(&self, node: &NodeId, service: &Service) -> Option<&RouteLoad> {
        self.latest.get(node)?.1.routes.get(&service.spec.name)
    }

    /// Whether its node and all routers have said, at `since` or later, that nobody uses a task.
    pub(super) fn is_idle(&self, state: &State, service: &Service, task: &Task, since: Timestamp) -> bool {
        let fresh =
            |node: &NodeId| self.latest.get(node).filter(|(at, _)| *at >= since).map(|(_, sample)| sample);
        let has_no_request =
            |route: &RouteLoad| !task.addresses.iter().any(|held| route.busy.contains(&held.address));
        let mut routers = routers(state).filter(|_| counts_requests(service));
        let own = task.node.and_then(|node| fresh(&node)?.tasks.get(&task.id));
        own.is_some_and(|load| load.connections.unwrap_or(0) == 0)
            && routers.all(|node| {
                fresh(&node.id)
                    .and_then(|sample| sample.routes.get(&service.spec.name))
                    .is_some_and(has_no_request)
            })
    }

    /// Says so if the requests of a service are not all known.
    pub(super) fn silent_router(&self, state: &State, service: &Service) -> Option<String> {
        if routers(state).next().is_none() {
            return Some("no router is up".to_owned());
        }
        let silent = routers(state).find(|node| self.route(&node.id, service).is_none())?;
        Some(format!("the router of node {} has not reported its requests", silent.name))
    }

    pub(super) fn load(&self, state: &State, service: &Service, policy: &Autoscale, now: Timestamp) -> Load {
        let mut load = Load::default();
        if policy.counts_requests() {
            for route in self.latest.keys().filter_map(|node| self.route(node, service)) {
                *load.totals.entry(Signal::Rps).or_default() += route.requests_per_second;
                *load.totals.entry(Signal::Concurrency).or_default() += route.concurrency;
            }
            load.has_requests =
                self.requested.contains(&service.spec.name) || load.totals.values().any(|total| *total > 0.0);
            load.missing = self.silent_router(state, service);
        }
        let is_warm = |task: &Task| {
            // A time far in the future is from a leader whose clock was wrong.
            let age = task.running_since.map(|since| now.since(since).max(since.since(now)));
            task.takes_connections()
                && !state.is_lost(task)
                && state.port_state(task) == PortState::Open
                && age.is_some_and(|age| age >= policy.warm_up.get())
        };
        let mut has_warm_task = false;
        for slot in 1..=service.spec.replicas {
            // A slot that has found no node carries no load, and must not keep the service from shrinking.
            let placed = || {
                state.tasks_in_slot(&service.id, slot).filter(|task| task.is_wanted() && task.node.is_some())
            };
            // One task a slot: the second one of an update does not count.
            if let Some(task) = placed().find(|task| is_warm(task)) {
                has_warm_task = true;
                self.add_task(&mut load, task, policy);
            } else if let Some(task) = placed().next() {
                load.starting = Some(task.name());
            }
        }
        if !has_warm_task {
            load.starting.get_or_insert_with(|| format!("{}.1", service.spec.name));
        }
        load
    }

    fn add_task(&self, load: &mut Load, task: &Task, policy: &Autoscale) {
        let sample = task.node.and_then(|node| self.latest.get(&node)?.1.tasks.get(&task.id));
        match sample.and_then(|sample| sample.cpu_cores) {
            _ if policy.cpu.is_none() => {}
            Some(cores) => *load.totals.entry(Signal::Cpu).or_default() += cores,
            None => load.missing = Some(format!("the CPU usage of task {} is not known", task.name())),
        }
        let Some(metric) = &policy.metric else { return };
        if let Some(value) = sample.and_then(|sample| sample.metric) {
            let total = load.totals.entry(Signal::Metric).or_default();
            *total = if metric.is_shared { total.max(value) } else { *total + value };
        } else {
            let error = sample.map(|sample| sample.metric_error.as_str()).filter(|error| !error.is_empty());
            let why = error.unwrap_or("its node has not reported it");
            load.missing =
                Some(format!("metric {} of task {} is not known: {why}", metric.name, task.name()));
        }
    }
}
