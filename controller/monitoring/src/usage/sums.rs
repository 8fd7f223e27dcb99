//! What is believed of a node's sample, and the sums of all nodes' samples. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller_core::{Node, State, TaskId, TaskSpec};
use proto::v1::{self, UsageKind};

use super::Key;
use super::figures::{DISK, ERRORS, Figures, LATENCY_P50, LATENCY_P95, REQUESTS, TASKS};

/// The most volumes in one node's sample. Tasks and routes are bounded by the State.
const MAX_VOLUMES: usize = 1_000;
const MAX_VOLUME_NAME_BYTES: usize = 255;
const MAX_LATENCY_BOUNDS: usize = 64;

/// A checked sample of one node.
#[derive(Debug, Default)]
pub(super) struct Sample {
    node_name: String,
    node: Figures,
    pub(super) tasks: Vec<TaskSample>,
    volumes: Vec<(String, Figures)>,
    /// By route and by service, and all of them as the cluster's.
    traffic: BTreeMap<Key, Traffic>,
    /// How long `traffic` was counted for.
    seconds: f64,
}

#[derive(Debug)]
pub(super) struct TaskSample {
    pub(super) id: TaskId,
    spec: Arc<TaskSpec>,
    pub(super) figures: Figures,
}

impl Sample {
    /// Leaves out what the node has no say about, and what makes no sense.
    pub(super) fn check(state: &State, node: &Node, wire: v1::UsageSample) -> Self {
        let traffic = traffic(state, &wire);
        let tasks = wire.tasks.into_iter().filter_map(|(id, figures)| {
            let task = state.task(&id.parse().ok()?).filter(|task| task.node == Some(node.id))?;
            let mut figures = Figures::from(figures).only(0..DISK);
            figures.set(TASKS, Some(1.0));
            Some(TaskSample { id: task.id, spec: Arc::clone(&task.spec), figures })
        });
        let tasks: Vec<_> = tasks.collect();
        let is_own = |name: &str| {
            (1..=MAX_VOLUME_NAME_BYTES).contains(&name.len())
                && name.bytes().all(|byte| byte.is_ascii_graphic())
                && state.cluster_volume(name).is_none_or(|volume| volume.node() == Some(node.id))
        };
        // Sorted, so that the same ones are beyond the limit each time.
        let volumes: BTreeMap<_, _> = wire.volumes.into_iter().filter(|(name, _)| is_own(name)).collect();
        let volumes = volumes.into_iter().take(MAX_VOLUMES);
        let mut host = Figures::from(wire.node.unwrap_or_default()).only(0..REQUESTS);
        host.set(TASKS, Some(tasks.len() as f64));
        Self {
            node_name: node.name.clone(),
            node: host,
            tasks,
            volumes: volumes.map(|(name, wire)| (name, Figures::from(wire).only(DISK..REQUESTS))).collect(),
            traffic,
            seconds: wire.elapsed_ms as f64 / 1000.0,
        }
    }

    /// Also counts the requests of the sample before it, which would otherwise be lost.
    pub(super) fn absorb(&mut self, earlier: Self) {
        self.seconds += earlier.seconds;
        for (key, traffic) in earlier.traffic {
            self.traffic.entry(key).or_default().add(&traffic, 1.0);
        }
    }
}

fn traffic(state: &State, wire: &v1::UsageSample) -> BTreeMap<Key, Traffic> {
    let mut all: BTreeMap<Key, Traffic> = BTreeMap::new();
    if wire.routes.is_empty() || wire.elapsed_ms == 0 {
        return all;
    }
    let known = state.routes().map(|(_, route)| format!("{}{}", route.host, route.path));
    let known: BTreeSet<String> = known.collect();
    for route in &wire.routes {
        let Some(name) = known.get(&route.route) else { continue };
        let counted = Traffic::of(route, &wire.latency_bounds_seconds);
        let service =
            state.service_by_name(&route.service).map(|_| Key::new(UsageKind::Service, &route.service));
        for key in [Key::new(UsageKind::Route, name), Key::CLUSTER].into_iter().chain(service) {
            all.entry(key).or_default().add(&counted, 1.0);
        }
    }
    all
}

/// The figures of all services, nodes, volumes and routes, and of the cluster.
pub(super) fn sum<'a>(samples: impl Iterator<Item = &'a Sample>) -> BTreeMap<Key, Figures> {
    let mut sums: BTreeMap<Key, Figures> = BTreeMap::new();
    let mut rates: BTreeMap<&Key, Traffic> = BTreeMap::new();
    let mut add = |key, figures: &Figures| {
        sums.entry(key).and_modify(|sum| sum.add(figures)).or_insert(*figures);
    };
    for sample in samples {
        add(Key::CLUSTER, &sample.node);
        add(Key::new(UsageKind::Node, &sample.node_name), &sample.node);
        for task in &sample.tasks {
            add(Key::new(UsageKind::Service, &task.spec.service_name), &task.figures);
        }
        for (name, figures) in &sample.volumes {
            add(Key::new(UsageKind::Volume, name), figures);
        }
        for (key, traffic) in &sample.traffic {
            rates.entry(key).or_default().add(traffic, sample.seconds.recip());
        }
    }
    for (key, rate) in rates {
        let figures = sums.entry(key.clone()).or_default();
        figures.set(REQUESTS, Some(rate.requests));
        figures.set(ERRORS, Some(rate.errors));
        figures.set(LATENCY_P50, rate.quantile(0.5));
        figures.set(LATENCY_P95, rate.quantile(0.95));
    }
    sums
}

/// Requests, counted or per second. Percentiles cannot be added, so the histograms are.
#[derive(Debug, Default)]
struct Traffic {
    requests: f64,
    errors: f64,
    /// By the bits of their upper bound, which sort as positive numbers do.
    buckets: BTreeMap<u64, f64>,
}

impl Traffic {
    fn of(route: &v1::RouteSample, bounds: &[f64]) -> Self {
        let has_histogram = route.requests > 0
            && (1..=MAX_LATENCY_BOUNDS).contains(&bounds.len())
            && route.latency_buckets.len() == bounds.len() + 1
            && bounds.iter().all(|bound| *bound > 0.0);
        let bounds = bounds.iter().chain(&[f64::INFINITY]).map(|bound| bound.to_bits());
        let buckets = bounds.zip(route.latency_buckets.iter().map(|count| *count as f64));
        Self {
            requests: route.requests as f64,
            errors: route.errors.min(route.requests) as f64,
            buckets: if has_histogram { buckets.collect() } else { BTreeMap::new() },
        }
    }

    fn add(&mut self, other: &Self, factor: f64) {
        self.requests += other.requests * factor;
        self.errors += other.errors * factor;
        for (bound, count) in &other.buckets {
            // Agents of two versions may have different bounds.
            if self.buckets.len() <= 2 * MAX_LATENCY_BOUNDS || self.buckets.contains_key(bound) {
                *self.buckets.entry(*bound).or_default() += count * factor;
            }
        }
    }

    /// As Prometheus' `histogram_quantile`: linear within a bucket, and at most the highest bound.
    fn quantile(&self, quantile: f64) -> Option<f64> {
        let mut rank = quantile * self.buckets.values().sum::<f64>();
        let mut lower = 0.0;
        for (&bound, &count) in &self.buckets {
            let upper = f64::from_bits(bound);
            if count > 0.0 && rank <= count {
                return Some(if upper.is_finite() { lower + (upper - lower) * rank / count } else { lower });
            }
            rank -= count;
            lower = upper;
        }
        None
    }
}
