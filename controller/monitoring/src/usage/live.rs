//! What is kept in memory: each node's latest sample and the history of tasks on the leader, and the last sums on
//! every controller. Ages are measured by the monotonic clock.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use controller_core::{NodeId, State, TaskId};
use proto::v1::{self, UsageKind};

use super::figures::{CPU, Figures, Point};
use super::sums::{self, Sample};
use super::{Key, Round};

/// Older figures are not current any more. It allows for one sample that is late.
const MAX_AGE: Duration = Duration::from_secs(25);
/// A little over a minute.
const MAX_ROUNDS: usize = 7;
/// Fifteen minutes.
const MAX_TASK_POINTS: usize = 90;
pub(super) const TASK_SPAN_MS: u64 = MAX_TASK_POINTS as u64 * super::INTERVAL_MS;
/// Fifteen minutes: a build or a deploy may use all of a node's CPU for a while.
const CPU_ROUNDS: usize = 90;
/// Further tasks have current figures, but no history.
const MAX_TASKS: usize = 20_000;

#[derive(Debug)]
struct Received {
    sample: Sample,
    at: Instant,
    /// Whether it has been part of a round.
    is_counted: bool,
}

#[derive(Debug, Default)]
pub(super) struct Live {
    samples: BTreeMap<NodeId, Received>,
    tasks: BTreeMap<TaskId, VecDeque<(u64, Figures)>>,
    rounds: VecDeque<(Instant, Arc<Round>)>,
    /// The busy cores of each node in the last rounds, the newest first.
    cores: BTreeMap<String, VecDeque<f64>>,
}

impl Live {
    pub(super) fn receive(&mut self, node: NodeId, mut sample: Sample) {
        if let Some(earlier) =
            self.samples.remove(&node).filter(|it| !it.is_counted && it.at.elapsed() < MAX_AGE)
        {
            sample.absorb(earlier.sample);
        }
        self.samples.insert(node, Received { sample, at: Instant::now(), is_counted: false });
    }

    /// Forgets the samples that are old, and those of nodes that are down.
    pub(super) fn expire(&mut self, state: &State) {
        let is_ready = |id: &NodeId| state.node(id).is_some_and(|node| node.is_ready());
        self.samples.retain(|id, received| received.at.elapsed() < MAX_AGE && is_ready(id));
    }

    pub(super) fn has_all_nodes(&self, state: &State) -> bool {
        state.nodes().all(|node| !node.is_ready() || self.samples.contains_key(&node.id))
    }

    pub(super) fn sums(&self) -> BTreeMap<Key, Figures> {
        sums::sum(self.samples.values().map(|received| &received.sample))
    }

    pub(super) fn current_tasks(&self) -> impl Iterator<Item = &sums::TaskSample> {
        self.samples.values().flat_map(|received| &received.sample.tasks)
    }

    /// Gives each sampled task a point, and sums the samples.
    pub(super) fn close_round(&mut self, at_ms: u64) -> Round {
        self.expire_tasks(at_ms);
        for received in self.samples.values_mut() {
            received.is_counted = true;
            for task in &received.sample.tasks {
                if self.tasks.len() < MAX_TASKS || self.tasks.contains_key(&task.id) {
                    let points = self.tasks.entry(task.id).or_default();
                    if points.len() == points.capacity() {
                        // Doubling would leave a third unused.
                        points.reserve_exact(MAX_TASK_POINTS / 6);
                    }
                    points.push_back((at_ms, task.figures));
                }
            }
        }
        Round { at_ms, sums: self.sums() }
    }

    /// Keeps the fifteen minutes before `now_ms`. Later points are from before the clock was set back.
    pub(super) fn expire_tasks(&mut self, now_ms: u64) {
        self.tasks.retain(|_, points| {
            points.retain(|(at_ms, _)| *at_ms < now_ms && now_ms - at_ms < TASK_SPAN_MS);
            !points.is_empty()
        });
    }

    pub(super) fn task_ids(&self) -> Vec<String> {
        self.tasks.keys().map(ToString::to_string).collect()
    }

    pub(super) fn task_points(&self, id: &str, range: &std::ops::Range<u64>) -> Vec<Point> {
        let points = id.parse::<TaskId>().ok().and_then(|id| self.tasks.get(&id)).into_iter().flatten();
        points
            .filter(|(at_ms, _)| range.contains(at_ms))
            .map(|(at_ms, figures)| Point::new(*at_ms, *figures))
            .collect()
    }

    pub(super) fn push_round(&mut self, round: Arc<Round>) {
        let mut earlier = std::mem::take(&mut self.cores);
        for (key, figures) in round.sums.iter().filter(|(key, _)| key.kind == UsageKind::Node) {
            let mut cores = earlier.remove(&key.name).unwrap_or_default();
            figures.get(CPU).into_iter().for_each(|now| cores.push_front(now));
            cores.truncate(CPU_ROUNDS);
            self.cores.insert(key.name.clone(), cores);
        }
        self.rounds.truncate(MAX_ROUNDS - 1);
        self.rounds.push_front((Instant::now(), round));
    }

    /// The mean over fifteen minutes, of the nodes that were sampled for so long.
    pub(super) fn busy_cores(&self) -> BTreeMap<String, f64> {
        let full = self
            .cores
            .iter()
            .filter(|(_, cores)| cores.len() == CPU_ROUNDS && self.current_round().is_some());
        full.map(|(name, cores)| (name.clone(), cores.iter().sum::<f64>() / CPU_ROUNDS as f64)).collect()
    }

    /// The latest round, while it is current.
    pub(super) fn current_round(&self) -> Option<&Round> {
        self.rounds.front().filter(|(at, _)| at.elapsed() < MAX_AGE).map(|(_, round)| round.as_ref())
    }

    /// The means over the rounds within `window`, and at least the current one.
    pub(super) fn recent(&self, kind: UsageKind, window: Duration) -> Vec<v1::ObjectUsage> {
        let mut points: BTreeMap<&Key, Vec<Point>> = BTreeMap::new();
        for (index, (at, round)) in self.rounds.iter().enumerate() {
            if at.elapsed() < window || index == 0 && at.elapsed() < MAX_AGE {
                for (key, figures) in round.sums.iter().filter(|(key, _)| key.kind == kind) {
                    points.entry(key).or_default().push(Point::new(round.at_ms, *figures));
                }
            }
        }
        points.iter().map(|(key, points)| key.usage(points[0].at_ms, Point::merge(0, points).mean)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cpu_of_a_node_counts_once_it_is_known_for_fifteen_minutes() {
        let mut live = Live::default();
        let mut after = |rounds: usize, cores: f64| {
            let mut figures = Figures::default();
            figures.set(CPU, Some(cores));
            let round =
                Arc::new(Round { at_ms: 0, sums: [(Key::new(UsageKind::Node, "n1"), figures)].into() });
            (0..rounds).for_each(|_| live.push_round(Arc::clone(&round)));
            live.busy_cores().get("n1").copied()
        };
        assert_eq!([after(89, 4.0), after(1, 4.0), after(45, 0.0)], [None, Some(4.0), Some(2.0)]);
    }
}
