//! Stands in for `TaskLogs` on a node whose agent does not have it yet, with one `ContainerLogs` call for each task that
//! the State knows. Such a node keeps no logs of removed tasks, and its lines come in the order of their arrival.

use std::collections::BTreeSet;
use std::sync::Arc;

use controller_core::{NodeId, Task};
use futures::StreamExt as _;
use proto::v1;
use proto::v1::node_control_client::NodeControlClient;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tracing::Instrument as _;

use super::feed::{CHECK_INTERVAL, Responses, traced};
use super::query::Query;
use crate::Context;

/// Lines in one response.
const BATCH_LINES: usize = 64;

type Sender = mpsc::Sender<Result<v1::ReadTaskLogsResponse, Status>>;

pub(super) fn read(
    context: &Context,
    query: &Arc<Query>,
    node: NodeId,
    channel: Channel,
    request: v1::ReadTaskLogsRequest,
) -> Responses {
    let (sender, responses) = mpsc::channel(1);
    let store = context.store.clone();
    let query = Arc::clone(query);
    let work = async move {
        let tasks = || query.tasks_on(&store.state(), &node);
        if let Err(status) = read_tasks(tasks, channel, request, &sender).await {
            // An error means that nobody reads any more.
            let _ = sender.send(Err(status)).await;
        }
    };
    tokio::spawn(work.in_current_span());
    Box::pin(ReceiverStream::new(responses)).boxed()
}

async fn read_tasks(
    tasks: impl Fn() -> Vec<Arc<Task>>,
    channel: Channel,
    request: v1::ReadTaskLogsRequest,
    sender: &Sender,
) -> Result<(), Status> {
    let mut asked = request.query.unwrap_or_default();
    let mut started = BTreeSet::new();
    let mut readers = JoinSet::new();
    loop {
        let tasks = tasks();
        if !asked.grep.is_empty() && !tasks.is_empty() {
            return Err(Status::unimplemented("its agent is too old to search logs; upgrade it"));
        }
        let before = std::mem::replace(&mut started, tasks.iter().map(|task| task.id).collect());
        for task in tasks.into_iter().filter(|task| !before.contains(&task.id)) {
            let resume_ns = request.resume_ns.get(task.id.as_str()).map(|last| last.saturating_add(1));
            let since_ns = resume_ns.or(asked.since_ns);
            let request = v1::ContainerLogsRequest {
                container: task.id.to_string(),
                follow: asked.follow,
                tail: asked.tail.filter(|_| resume_ns.is_none()),
                since_ms: since_ns.unwrap_or(0) / 1_000_000,
                since_ns,
                until_ns: asked.until_ns,
                details: asked.details,
            };
            readers.spawn(read_task(task, channel.clone(), request, sender.clone()).in_current_span());
        }
        // All lines are new of a task that appears later.
        asked.tail = None;
        tokio::select! {
            ended = readers.join_next(), if !asked.follow || !readers.is_empty() => match ended {
                Some(result) => result.map_err(|error| Status::internal(error.to_string()))??,
                None => return Ok(()),
            },
            () = tokio::time::sleep(CHECK_INTERVAL), if asked.follow => {
                // If nobody reads any more, the next branch ends the loop.
                let _ = sender.send(Ok(v1::ReadTaskLogsResponse { caught_up: true, ..Default::default() })).await;
            }
            () = sender.closed() => return Ok(()),
        }
    }
}

async fn read_task(
    task: Arc<Task>,
    channel: Channel,
    request: v1::ContainerLogsRequest,
    sender: Sender,
) -> Result<(), Status> {
    let since_ns = request.since_ns.unwrap_or(0);
    let mut batches = match NodeControlClient::new(channel).container_logs(traced(request)).await {
        // The container is gone, or keeps no log.
        Err(status) if matches!(status.code(), Code::NotFound | Code::FailedPrecondition) => return Ok(()),
        result => result?.into_inner().ready_chunks(BATCH_LINES),
    };
    while let Some(batch) = batches.next().await {
        let failure = batch.iter().find_map(|message| message.as_ref().err().cloned());
        let lines = batch.into_iter().filter_map(|message| message.ok()?.line);
        let lines = lines.filter(|line| line.time_ns >= since_ns).map(|line| v1::ServiceLogsResponse {
            task_id: task.id.to_string(),
            slot: task.slot,
            service_name: task.spec.service_name.clone(),
            revision: task.spec_version,
            line: Some(line),
            ..Default::default()
        });
        let response = v1::ReadTaskLogsResponse { lines: lines.collect(), ..Default::default() };
        sender.send(Ok(response)).await.map_err(|error| Status::cancelled(error.to_string()))?;
        failure.map_or(Ok(()), Err)?;
    }
    Ok(())
}
