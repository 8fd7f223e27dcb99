//! The calls to the cluster. Each runs beside the screen and sends it updates, so that keys never wait for the network.

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::time::Duration;

use ctl_client::Target;
use ctl_client::connect::{Control, MAX_MESSAGE_BYTES, Stacks};
use ctl_client::error::{CommandError, Kind};
use ctl_client::follow::{self, connection_lost, watch_ended};
use ctl_client::view::{Explanation, time};
use proto::v1;
use proto::v1::cluster_status_client::ClusterStatusClient;
use proto::v1::usage_client::UsageClient;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::usage::{Query, Usage, WINDOW_MS};

/// A controller that has lost power closes no connection: after this long, another is tried.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Findings and usage change without any object changing.
const REFRESH_INTERVAL: Duration = Duration::from_secs(3);
/// The least time between two reads, however busy the cluster is.
const MIN_INTERVAL: Duration = Duration::from_millis(500);

/// The objects of the cluster at one moment.
#[derive(Debug, Clone, Default)]
pub(crate) struct Snapshot {
    pub(crate) status: v1::GetStatusResponse,
    pub(crate) services: Vec<v1::Service>,
    pub(crate) tasks: Vec<v1::Task>,
    pub(crate) nodes: Vec<v1::Node>,
    pub(crate) stacks: Vec<v1::Stack>,
}

/// News for the screen.
#[derive(Debug)]
pub(crate) enum Update {
    Snapshot(Snapshot),
    /// Why there is no new snapshot.
    Disconnected(String),
    Usage(v1::UsageKind, Usage),
    /// A line for the pager, and the task that wrote it, if any.
    Line {
        source: String,
        text: String,
    },
    /// The outcome of an action.
    Done(Result<String, CommandError>),
}

async fn in_time<T>(call: impl Future<Output = Result<T, tonic::Status>>) -> Result<T, CommandError> {
    let outcome = timeout(CALL_TIMEOUT, Box::pin(call)).await;
    outcome
        .map_err(|_| CommandError::new(Kind::Unavailable, "the controller does not answer"))?
        .map_err(connection_lost)
}

/// Reads snapshots, also without a leader. Their status says whether they are stale.
pub(crate) struct Reader {
    status: ClusterStatusClient,
    control: Control,
    stacks: Stacks,
}

impl Reader {
    pub(crate) async fn connect(target: &Target) -> Result<Self, CommandError> {
        let target = Target { stale: true, ..target.clone() };
        let cluster = target.cluster().await?;
        Ok(Self {
            status: target.status().await?,
            control: Control::new(cluster.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES),
            stacks: Stacks::new(cluster).max_decoding_message_size(MAX_MESSAGE_BYTES),
        })
    }

    pub(crate) async fn snapshot(&mut self) -> Result<Snapshot, CommandError> {
        let Self { status, control, stacks } = self;
        Ok(Snapshot {
            status: in_time(status.get_status(v1::GetStatusRequest {})).await?.into_inner(),
            services: in_time(control.list_services(v1::ListServicesRequest {})).await?.into_inner().services,
            tasks: in_time(control.list_tasks(v1::ListTasksRequest::default())).await?.into_inner().tasks,
            nodes: in_time(control.list_nodes(v1::ListNodesRequest::default())).await?.into_inner().nodes,
            stacks: in_time(stacks.list_stacks(v1::ListStacksRequest {})).await?.into_inner().stacks,
        })
    }
}

/// Sends a snapshot after each change, and reconnects for as long as it takes.
pub(crate) async fn objects(target: Target, send: impl Fn(Update)) {
    loop {
        let Err(error) = watch_objects(&target, &send).await;
        send(Update::Disconnected(error.message));
        sleep(MIN_INTERVAL).await;
    }
}

async fn watch_objects(target: &Target, send: &impl Fn(Update)) -> Result<Infallible, CommandError> {
    let mut reader = Reader::connect(target).await?;
    let mut changes = in_time(reader.status.watch_changes(v1::WatchChangesRequest {})).await?.into_inner();
    loop {
        let mut wait = REFRESH_INTERVAL;
        // One snapshot covers all changes that have queued up.
        while let Ok(change) = timeout(wait, changes.message()).await {
            change.map_err(connection_lost)?.ok_or_else(watch_ended)?;
            wait = Duration::ZERO;
        }
        send(Update::Snapshot(reader.snapshot().await?));
        sleep(MIN_INTERVAL).await;
    }
}

/// Sends the usage that `query` asks for. While it cannot be had, the screen shows none instead of old figures.
pub(crate) async fn usage(target: Target, mut query: watch::Receiver<Query>, send: impl Fn(Update)) {
    loop {
        let Err(_) = watch_usage(&target, &mut query, &send).await;
        send(Update::Usage(query.borrow().kind, Usage::default()));
        sleep(REFRESH_INTERVAL).await;
    }
}

async fn watch_usage(
    target: &Target,
    query: &mut watch::Receiver<Query>,
    send: &impl Fn(Update),
) -> Result<Infallible, CommandError> {
    let mut client = UsageClient::new(target.cluster().await?).max_decoding_message_size(MAX_MESSAGE_BYTES);
    loop {
        let Query { kind, names } = query.borrow_and_update().clone();
        let request = v1::ListUsageRequest { kind: kind.into(), service: String::new() };
        let latest = in_time(client.list_usage(request)).await?.into_inner().usages;
        // By the cluster's clock, which may differ from the one here.
        let now_ms = latest.iter().map(|usage| usage.at_ms).max().unwrap_or_else(time::now_ms);
        let latest =
            latest.into_iter().map(|usage| (usage.name, usage.figures.unwrap_or_default())).collect();
        let mut usage = Usage { latest, ..Usage::default() };
        if !names.is_empty() {
            let since_ms = now_ms.saturating_sub(WINDOW_MS + WINDOW_MS / 10);
            let request = v1::GetUsageHistoryRequest {
                kind: kind.into(),
                names,
                since_ms,
                until_ms: 0,
                max_points: 60,
            };
            usage.history = in_time(client.get_usage_history(request)).await?.into_inner();
        }
        send(Update::Usage(kind, usage));
        sleep(MIN_INTERVAL / 2).await;
        // Another query and the end of the interval are both reasons to ask again.
        let _ = timeout(REFRESH_INTERVAL, query.changed()).await;
    }
}

pub(crate) async fn logs(target: Target, request: v1::ServiceLogsRequest, send: impl Fn(Update)) {
    let receive = |entry: v1::ServiceLogsResponse| {
        if let Some(line) = entry.line {
            let text = String::from_utf8_lossy(&line.data).into_owned();
            send(Update::Line { source: format!("{}.{}", entry.service_name, entry.slot), text });
        } else if !entry.node_error.is_empty() {
            send(plain(format!("The logs of node {} are missing: {}", entry.node_name, entry.node_error)));
        }
        ControlFlow::Continue(())
    };
    let followed = async { follow::logs(&mut target.control().await?, &request, receive).await };
    send(plain(match followed.await {
        Ok(_) => "End of the logs.".to_owned(),
        Err(error) => format!("Cannot follow the logs: {error}"),
    }));
}

pub(crate) async fn explain(target: Target, service: String, send: impl Fn(Update)) {
    let request = v1::ExplainServiceRequest { service: service.clone() };
    let lines = match async { in_time(target.steer().await?.explain_service(request)).await }.await {
        Ok(answer) => Explanation::from(answer.into_inner()).lines(&service),
        Err(error) => vec![format!("Cannot explain {service}: {error}")],
    };
    lines.into_iter().map(plain).for_each(send);
}

fn plain(text: String) -> Update {
    Update::Line { source: String::new(), text }
}

pub(crate) async fn scale(target: Target, service: String, replicas: u32, send: impl Fn(Update)) {
    let scaled = async { ctl_client::service::scale(&mut target.control().await?, &service, replicas).await };
    send(Update::Done(scaled.await.map(|_| format!("{service} scaled to {replicas}"))));
}
