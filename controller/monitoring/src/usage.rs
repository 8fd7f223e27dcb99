//! What the cluster uses, now and over the last week. None of it is in the Raft log.
//!
//! ```text
//!   agents ── samples ──► leader: checks them (sums), keeps the latest and 15 minutes of each task (live)
//!                            │ a round of sums every 10 s
//!                            ├──► its own ring files (history, ring)
//!                            └──► the followers (peers) ──► their ring files
//! ```

mod figures;
mod history;
mod live;
mod peers;
mod query;
mod ring;
mod sums;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_core::{NodeId, ServiceId, State, TaskState};
use futures::{Stream, StreamExt as _};
use parking_lot::Mutex;
use proto::v1::{self, UsageKind};
use tokio::sync::watch;
use tokio_stream::wrappers::WatchStream;

use self::figures::Figures;
use self::history::History;
use self::live::Live;
use self::query::{Query, TIERS};
use self::sums::Sample;
use crate::Context;

const INTERVAL_MS: u64 = 10_000;
/// Between two samples of an agent, and two rounds of the leader.
pub const INTERVAL: Duration = Duration::from_millis(INTERVAL_MS);
/// How many rounds a new leader waits for samples of all nodes. An older agent never sends one.
const WARM_UP_ROUNDS: u64 = 2;

/// An object that has figures.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    kind: UsageKind,
    name: String,
}

impl Key {
    const CLUSTER: Self = Self { kind: UsageKind::Cluster, name: String::new() };

    fn new(kind: UsageKind, name: &str) -> Self {
        Self { kind, name: name.to_owned() }
    }

    fn usage(&self, at_ms: u64, figures: Figures) -> v1::ObjectUsage {
        v1::ObjectUsage {
            kind: self.kind.into(),
            name: self.name.clone(),
            at_ms,
            figures: Some(figures.into()),
        }
    }
}

/// The sums of one interval.
#[derive(Debug, Default)]
struct Round {
    at_ms: u64,
    sums: BTreeMap<Key, Figures>,
}

impl Round {
    /// The usage of objects of one kind, or of all.
    fn usages(&self, kind: Option<UsageKind>) -> Vec<v1::ObjectUsage> {
        let sums = self.sums.iter().filter(|(key, _)| kind.is_none_or(|kind| key.kind == kind));
        sums.map(|(key, figures)| key.usage(self.at_ms, *figures)).collect()
    }
}

/// This controller's knowledge of usage; clones share it.
#[derive(Clone, Debug)]
pub struct Usage(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    directory: PathBuf,
    live: Mutex<Live>,
    /// Loaded by its first user.
    history: Arc<tokio::sync::Mutex<Option<History>>>,
    round: watch::Sender<Arc<Round>>,
    /// Whether this controller leads, and has stopped waiting for the first samples.
    is_summing: AtomicBool,
    /// How often a round was written that did not directly follow the one before.
    gaps: AtomicU64,
    /// `None` until an agent or a leader has told of any.
    metrics_addresses: watch::Sender<Option<BTreeMap<NodeId, SocketAddr>>>,
}

impl Usage {
    /// Touches no file yet.
    pub fn open(directory: &Path) -> Self {
        Self(Arc::new(Shared { directory: directory.to_owned(), ..Shared::default() }))
    }

    /// Takes a sample from a node's session.
    pub fn receive(&self, state: &State, node: NodeId, sample: v1::UsageSample) {
        if let Some(node) = state.node(&node) {
            let sample = Sample::check(state, node, sample);
            self.0.live.lock().receive(node.id, sample);
        }
    }

    /// Notes where a node's agent serves Prometheus metrics, and forgets the nodes that have left.
    pub fn set_metrics_address(&self, state: &State, node: NodeId, address: Option<SocketAddr>) {
        self.0.metrics_addresses.send_modify(|known| {
            let known = known.get_or_insert_default();
            known.retain(|id, _| *id != node && state.node(id).is_some());
            known.extend(address.map(|address| (node, address)));
        });
    }

    /// Where agents serve Prometheus metrics; `None` if this controller has not heard yet.
    pub(crate) fn metrics_addresses(&self) -> Option<BTreeMap<NodeId, SocketAddr>> {
        self.0.metrics_addresses.borrow().clone()
    }

    /// The mean figures of each object of a kind over the last `window`, of at most a minute, from memory. Not of tasks.
    pub(crate) fn recent(&self, kind: UsageKind, window: Duration) -> Vec<v1::ObjectUsage> {
        self.0.live.lock().recent(kind, window)
    }

    /// The mean of each node's busy cores over fifteen minutes, by name.
    pub(crate) fn busy_cores(&self) -> BTreeMap<String, f64> {
        self.0.live.lock().busy_cores()
    }

    /// The latest figures of each object of a kind. `service` selects among tasks.
    pub(crate) fn list(
        &self,
        state: &State,
        kind: UsageKind,
        service: Option<ServiceId>,
    ) -> Vec<v1::ObjectUsage> {
        let at_ms = clock().0;
        let mut live = self.0.live.lock();
        live.expire(state);
        if kind == UsageKind::Task {
            let tasks = live.current_tasks().filter(|sample| {
                let task = state.task(&sample.id).filter(|task| task.state <= TaskState::Running);
                task.is_some_and(|task| service.is_none_or(|service| task.service == service))
            });
            return tasks.map(|task| Key::new(kind, task.id.as_str()).usage(at_ms, task.figures)).collect();
        }
        let has_samples = self.0.is_summing.load(Ordering::Relaxed) || live.has_all_nodes(state);
        match live.current_round() {
            Some(round) if !has_samples => round.usages(Some(kind)),
            _ => Round { at_ms, sums: live.sums() }.usages(Some(kind)),
        }
    }

    /// Figures over time, as this controller has them.
    pub(crate) async fn history(
        &self,
        request: v1::GetUsageHistoryRequest,
    ) -> Result<v1::GetUsageHistoryResponse, ApiError> {
        let now_ms = clock().0;
        let query = Query::new(&request, now_ms)?;
        let step_ms = query.step_ms;
        let kind = request.kind();
        let shared = Arc::clone(&self.0);
        let series = self.on_disk(move |history| {
            let names = BTreeSet::from_iter(match kind {
                _ if !request.names.is_empty() => request.names,
                UsageKind::Task => shared.live.lock().task_ids(),
                _ => history.names(kind),
            });
            query.answer(names.into_iter().map(|name| {
                let points = match kind {
                    UsageKind::Task => shared.live.lock().task_points(&name, &query.range),
                    _ => history.read(&Key::new(kind, &name), query.tier, &query.range),
                };
                (name, points)
            }))
        });
        Ok(v1::GetUsageHistoryResponse {
            series: series.await.ok_or(ApiError::ShuttingDown)??,
            step_ms,
            now_ms,
        })
    }

    /// A message at once, after each round, and when an agent registers. A slow reader misses some.
    pub(crate) fn feed(&self) -> impl Stream<Item = v1::FollowUsageResponse> + use<> {
        let usage = self.clone();
        let rounds = WatchStream::from_changes(self.0.round.subscribe()).map(|round| round.usages(None));
        let registrations = WatchStream::new(self.0.metrics_addresses.subscribe());
        let registrations = registrations.filter_map(|known| std::future::ready(known.map(|_| Vec::new())));
        futures::stream::select(rounds, registrations).map(move |usages| {
            let addresses = usage.metrics_addresses().into_iter().flatten();
            let metrics_addresses =
                addresses.map(|(id, address)| (id.to_string(), address.to_string())).collect();
            v1::FollowUsageResponse { usages, metrics_addresses }
        })
    }

    fn publish(&self, round: Round) {
        let round = Arc::new(round);
        self.0.live.lock().push_round(Arc::clone(&round));
        self.0.round.send_replace(round);
    }

    /// Runs `work` on a thread that may block, one at a time. `None` if the controller is stopping.
    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut History) -> T + Send + 'static,
    ) -> Option<T> {
        let mut loaded = Arc::clone(&self.0.history).lock_owned().await;
        let directory = self.0.directory.clone();
        let load = move || History::load(&directory, history::MAX_BYTES, clock().0);
        tokio::task::spawn_blocking(move || work(loaded.get_or_insert_with(load))).await.ok()
    }
}

/// Sums or follows, and keeps the history. It never returns.
pub(crate) async fn run(context: Context) {
    let follow = Box::pin(peers::follow(&context));
    let catch_up = Box::pin(peers::catch_up(&context));
    tokio::join!(make_rounds(&context), write_rounds(&context.usage), follow, catch_up);
}

/// While this controller leads, sums the samples at the end of each interval.
async fn make_rounds(context: &Context) {
    let usage = &context.usage;
    let mut rounds_led = 0;
    loop {
        // A little late, so that a timer that runs ahead of the wall clock does not fire twice in one interval.
        tokio::time::sleep(Duration::from_millis(INTERVAL_MS - clock().0 % INTERVAL_MS + 50)).await;
        let at_ms = TIERS[0].step_at(clock().0.saturating_sub(INTERVAL_MS)).start;
        let state = context.store.state();
        rounds_led = if context.store.status().leading { rounds_led + 1 } else { 0 };
        let mut live = usage.0.live.lock();
        live.expire(&state);
        // The sum of only some nodes would look like a drop in usage.
        if rounds_led > 0 && live.has_all_nodes(&state) {
            rounds_led += WARM_UP_ROUNDS;
        }
        let is_summing = rounds_led > WARM_UP_ROUNDS;
        usage.0.is_summing.store(is_summing, Ordering::Relaxed);
        if is_summing {
            let round = live.close_round(at_ms);
            drop(live);
            usage.publish(round);
        } else {
            live.expire_tasks(at_ms);
        }
    }
}

/// Writes each round to the ring files. A disk that is too slow misses rounds, and holds up nothing.
async fn write_rounds(usage: &Usage) {
    let mut rounds = WatchStream::from_changes(usage.0.round.subscribe());
    let mut expected_ms = 0;
    while let Some(round) = rounds.next().await {
        let at_ms = round.at_ms;
        if round.sums.is_empty()
            || usage.on_disk(move |history| history.append(at_ms, &round.sums)).await != Some(true)
        {
            continue;
        }
        usage.0.gaps.fetch_add((at_ms != expected_ms).into(), Ordering::Relaxed);
        expected_ms = at_ms.saturating_add(INTERVAL_MS);
    }
}

#[cfg(test)]
mod tests;
