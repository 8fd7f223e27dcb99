//! Answers the leader's queries for the load that autoscaling and canaries decide by, and passes on wake-ups.
//! Nothing is measured unless the leader asks.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use agent_engine::container::usage::Meter;
use agent_engine::network::Inbound;
use agent_overlay::fabric::Fabric;
use agent_router::Load;
use agent_routes::router::Router;
use futures::{FutureExt as _, StreamExt as _};
use proto::v1::load_client::LoadClient;
use proto::v1::{LoadQuery, LoadReport, LoadSample, RouteLoad, TaskLoad, TaskLoadQuery};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::{MIN_INTERVAL, ROUTER_TIMEOUT, Sampler, gauge};

/// Before the controller or the router is called again.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// A rate over a longer time says little about now.
const MAX_INTERVAL: Duration = Duration::from_secs(30);
/// For all gauges of one query together, so that tasks that hang do not make the rest of the sample stale.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_CONCURRENT_SCRAPES: usize = 128;

/// Runs beside a session, on its connection, until it is dropped.
pub async fn report(channel: Channel, sampler: Sampler, router: Router, fabric: Option<Fabric>) {
    loop {
        let (reports, waiting) = mpsc::channel(4);
        let ended = tokio::select! {
            ended = answer_queries(channel.clone(), &sampler, fabric.as_ref(), &reports, waiting) => ended,
            () = pass_wake_ups(&sampler, &router, &reports) => Ok(()),
            () = pass_connections(fabric.as_ref(), &reports) => Ok(()),
        };
        // An older controller denies the services that it does not know.
        if ended.is_err_and(|status| matches!(status.code(), Code::Unimplemented | Code::PermissionDenied)) {
            return;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn pass_wake_ups(sampler: &Sampler, router: &Router, reports: &mpsc::Sender<LoadReport>) {
    loop {
        router.until_any_asleep().await;
        match sampler.router.wake_ups().await {
            Ok(services) => {
                if reports.send(LoadReport { sample: None, wake: Vec::from_iter(services) }).await.is_err() {
                    return;
                }
            }
            // The router is being started or replaced.
            Err(_) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
}

async fn pass_connections(fabric: Option<&Fabric>, reports: &mpsc::Sender<LoadReport>) {
    let Some(fabric) = fabric else { return std::future::pending().await };
    while reports.send(LoadReport { sample: None, wake: fabric.wake_ups().await }).await.is_ok() {}
}

async fn answer_queries(
    channel: Channel,
    sampler: &Sampler,
    fabric: Option<&Fabric>,
    reports: &mpsc::Sender<LoadReport>,
    waiting: mpsc::Receiver<LoadReport>,
) -> Result<(), Status> {
    let mut queries = LoadClient::new(channel).report_load(ReceiverStream::new(waiting)).await?.into_inner();
    let mut previous: Option<Reading> = None;
    while let Some(mut query) = queries.message().await? {
        // Of the queries that have piled up behind a slow one, only the last counts.
        while let Some(Ok(Some(later))) = queries.message().now_or_never() {
            query = later;
        }
        if previous.as_ref().is_some_and(|previous| previous.at.elapsed() < MIN_INTERVAL) {
            continue;
        }
        let reading = Reading::take(sampler, fabric, &query).await;
        if let Some(previous) = previous.filter(|previous| previous.at.elapsed() < MAX_INTERVAL) {
            let sample = LoadSample {
                routes: reading.routes(&previous),
                tasks: reading.tasks(&previous, query).await,
            };
            // If the stream has ended, the next message says why.
            let _ = reports.send(LoadReport { sample: Some(sample), wake: Vec::new() }).await;
        }
        previous = Some(reading);
    }
    Ok(())
}

/// The counters that a query asks for, at one moment.
struct Reading {
    at: Instant,
    /// By service. Empty if the router does not answer.
    routes: BTreeMap<String, Load>,
    tasks: BTreeMap<String, Task>,
    /// By task.
    connections: BTreeMap<String, BTreeSet<Inbound>>,
}

struct Task {
    pid: i32,
    cpu_ns: u64,
    at: Instant,
}

impl Reading {
    async fn take(sampler: &Sampler, fabric: Option<&Fabric>, query: &LoadQuery) -> Self {
        let mut reading = Self {
            at: Instant::now(),
            routes: BTreeMap::new(),
            tasks: BTreeMap::new(),
            connections: BTreeMap::new(),
        };
        if let Some(fabric) = fabric {
            let ids: Vec<&String> =
                query.tasks.iter().filter(|task| task.asks_connections).map(|task| &task.task_id).collect();
            reading.connections = fabric.connections(&ids).await;
        }
        if query.asks_router
            && let Ok(Ok(routes)) = tokio::time::timeout(ROUTER_TIMEOUT, sampler.router.load()).await
        {
            reading.routes = routes;
        }
        if !query.tasks.is_empty() {
            let ids: BTreeSet<String> = query.tasks.iter().map(|task| task.task_id.clone()).collect();
            let read = move |meter: &Meter| {
                let id = meter.container.config.task.clone().filter(|id| ids.contains(id))?;
                Some((
                    id,
                    Task { pid: meter.container.pid?, cpu_ns: meter.sample()?.cpu_ns, at: Instant::now() },
                ))
            };
            let engine = sampler.engine.clone();
            let tasks =
                tokio::task::spawn_blocking(move || engine.meters().iter().filter_map(read).collect());
            reading.tasks = tasks.await.unwrap_or_default();
        }
        reading
    }

    /// Counts that fell are those of a new router, and give no rate.
    fn routes(&self, previous: &Self) -> HashMap<String, RouteLoad> {
        let rates = |now: &Load, before: &Load| {
            let micros = now.elapsed_micros.checked_sub(before.elapsed_micros)?.max(1) as f64;
            Some(RouteLoad {
                requests_per_second: now.requests.checked_sub(before.requests)? as f64 * 1e6 / micros,
                concurrency: now.open_micros.checked_sub(before.open_micros)? as f64 / micros,
                canary_id: now.canary_id,
                canary_requests: now.canary_requests,
                canary_errors: now.canary_errors,
                canary_slow: now.canary_slow,
                busy: now.busy.iter().map(ToString::to_string).collect(),
            })
        };
        let all = self.routes.iter();
        all.filter_map(|(service, now)| Some((service.clone(), rates(now, previous.routes.get(service)?)?)))
            .collect()
    }

    async fn tasks(&self, previous: &Self, query: LoadQuery) -> HashMap<String, TaskLoad> {
        let deadline = tokio::time::Instant::now() + SCRAPE_TIMEOUT;
        let measure = |query: TaskLoadQuery| async move {
            let task = self.tasks.get(&query.task_id)?;
            let cores = |before: &Task| {
                Some(task.cpu_ns.checked_sub(before.cpu_ns)? as f64 / (task.at - before.at).as_nanos() as f64)
            };
            let is_recent = |connection: &&Inbound| {
                connection.is_open
                    || previous
                        .connections
                        .get(&query.task_id)
                        .is_some_and(|known| !known.contains(connection))
            };
            let recent = self.connections.get(&query.task_id).map(|all| all.iter().filter(is_recent).count());
            let mut load = TaskLoad {
                cpu_cores: previous.tasks.get(&query.task_id).and_then(cores),
                connections: recent.and_then(|count| count.try_into().ok()),
                ..TaskLoad::default()
            };
            if !query.metric.is_empty() {
                match gauge::scrape(task.pid, &query, deadline).await {
                    Ok(value) => load.metric = Some(value),
                    Err(error) => {
                        load.metric_error =
                            format!("localhost:{}{}: {error}", query.metric_port, query.metric_path);
                    }
                }
            }
            Some((query.task_id, load))
        };
        let loads = futures::stream::iter(query.tasks).map(measure).buffer_unordered(MAX_CONCURRENT_SCRAPES);
        loads.filter_map(std::future::ready).collect().await
    }
}
