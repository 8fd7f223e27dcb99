//! Reads the logs of one node. When following, it calls again after an interruption and goes on behind the last line of
//! each task.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use controller_api::error::ApiError;
use controller_base::clock;
use controller_base::telemetry::current_traceparent;
use controller_ca::node_client::{Destination, NotConnected};
use controller_core::{NodeId, TaskId};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use proto::v1;
use proto::v1::task_logs_client::TaskLogsClient;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Request, Status};

use super::query::Query;
use super::{Batch, older_agent};
use crate::Context;

/// Between two looks at the State while waiting, and between two attempts.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A node that is silent for this long has failed. Agents send an empty response every two seconds.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The most tasks whose position is kept: twice as many as a node's archive holds.
const MAX_POSITIONS: usize = 20_000;
/// Metadata of an agent's response: its clock before it began to read.
const CLOCK: &str = "roadstead-clock-ns";
/// Metadata of a request for a stack: tasks of services other than `service_ids` count if they were created since then.
const STACK_SINCE: &str = "roadstead-stack-since-ms";

pub(super) type Responses = BoxStream<'static, Result<v1::ReadTaskLogsResponse, Status>>;

/// See the module.
pub(super) struct Feed {
    context: Context,
    query: Arc<Query>,
    node: NodeId,
    /// Takes the lines until the node has caught up or failed.
    past: Option<mpsc::Sender<Batch>>,
    live: mpsc::Sender<Batch>,
    /// The request of the next call.
    request: v1::ServiceLogsRequest,
    resume_ns: HashMap<String, u64>,
    /// The caller knows that the node does not answer.
    is_reported: bool,
    tasks: u32,
}

impl Feed {
    pub(super) fn new(
        context: &Context,
        query: &Arc<Query>,
        node: NodeId,
        past: Option<mpsc::Sender<Batch>>,
        live: mpsc::Sender<Batch>,
    ) -> Self {
        // All lines are new on a node that joins later.
        let tail = query.request.tail.filter(|_| past.is_some());
        Self {
            context: context.clone(),
            query: Arc::clone(query),
            node,
            past,
            live,
            request: v1::ServiceLogsRequest { tail, ..query.request.clone() },
            resume_ns: HashMap::new(),
            is_reported: false,
            tasks: 0,
        }
    }

    /// Returns how many tasks of the service or stack the node knows.
    pub(super) async fn run(mut self) -> Result<u32, Status> {
        while let Some(node) = self.destination() {
            // When the service is gone, one more call fetches its last lines.
            self.request.follow = self.query.goes_on(&self.context.store.state());
            // Asked first: the State may forget a node's tasks when it goes down.
            let task = self.query.tasks_on(&self.context.store.state(), &self.node).pop().map(|task| task.id);
            if let Err(status) = self.read(&node).await
                && !self.is_overtaken()
            {
                self.report(&node, task, &status).await?;
            }
            self.past = None;
            if !self.request.follow {
                break;
            }
            sleep(CHECK_INTERVAL).await;
        }
        Ok(self.tasks)
    }

    fn destination(&self) -> Option<Destination> {
        self.context.store.state().node(&self.node).map(|node| Destination::of(node))
    }

    /// Whether the current call follows something that has ended since.
    fn is_overtaken(&self) -> bool {
        self.request.follow && !self.query.goes_on(&self.context.store.state())
    }

    async fn read(&mut self, node: &Destination) -> Result<(), Status> {
        self.check_ready()?;
        let channel = self.context.nodes.channel(node).map_err(ApiError::from)?;
        let request = v1::ReadTaskLogsRequest {
            query: Some(self.request.clone()),
            service_ids: self
                .query
                .services(&self.context.store.state())
                .iter()
                .map(ToString::to_string)
                .collect(),
            allowed_services: self.query.allowed_services(),
            resume_ns: self.resume_ns.clone(),
        };
        let mut began_ns = clock::clock().0.saturating_mul(1_000_000);
        let mut call = traced(request.clone());
        call.metadata_mut().insert(STACK_SINCE, self.query.stack_since_ms.into());
        let mut client = TaskLogsClient::new(channel.clone());
        let mut responses = match self.wait(client.read_task_logs(call)).await? {
            Err(status) if status.code() == Code::Unimplemented => {
                older_agent::read(&self.context, &self.query, self.node, channel, request)
            }
            result => {
                let response = result?;
                let clock = response.metadata().get(CLOCK).and_then(|ns| ns.to_str().ok()?.parse().ok());
                began_ns = clock.unwrap_or(began_ns);
                response.into_inner().boxed()
            }
        };
        while let Some(response) = self.wait(responses.next()).await?.transpose()? {
            self.tasks = self.tasks.max(response.tasks);
            self.pass_on(node, response.lines).await;
            if response.caught_up && self.request.follow {
                self.past = None;
                self.is_reported = false;
                // Of a task that has sent no line, the next call wants what was written since this one began.
                if self.request.tail.take().is_some() {
                    self.request.since_ns = self.request.since_ns.max(Some(began_ns));
                }
            }
        }
        Ok(())
    }

    fn check_ready(&self) -> Result<(), Status> {
        let is_ready = self.context.store.state().node(&self.node).is_some_and(|node| node.is_ready());
        if is_ready { Ok(()) } else { Err(Status::unavailable("the node is down")) }
    }

    /// Waits for the node for as long as that makes sense.
    async fn wait<T>(&self, answer: impl Future<Output = T>) -> Result<T, Status> {
        let began = Instant::now();
        let mut answer = pin!(answer);
        while began.elapsed() < TIMEOUT && !self.is_overtaken() {
            match timeout(CHECK_INTERVAL, &mut answer).await {
                Ok(answer) => return Ok(answer),
                Err(_) => self.check_ready()?,
            }
        }
        Err(Status::unavailable(format!("no answer within {} seconds", TIMEOUT.as_secs())))
    }

    async fn pass_on(&mut self, node: &Destination, mut lines: Batch) {
        for entry in &mut lines {
            entry.node_name.clone_from(&node.name);
            entry.node_id.clone_from(&node.id);
            if let Some(line) = entry.line.as_ref().filter(|_| self.request.follow) {
                self.resume_ns.insert(entry.task_id.clone(), line.time_ns);
            }
        }
        // The node sends lines in the order of time, so one time can stand for the task that was silent for longest.
        while self.resume_ns.len() > MAX_POSITIONS
            && let Some(oldest) = self.resume_ns.values().min().copied()
        {
            self.resume_ns.retain(|_, last| *last > oldest);
            self.request.since_ns = self.request.since_ns.max(oldest.checked_add(1));
        }
        self.send(lines.into_iter().filter_map(|entry| self.query.admit(entry)).collect()).await;
    }

    /// Tells the caller once of a failure. The notice names a task if the node is known to have one; for a caller that
    /// takes no notices, only that is an error.
    async fn report(
        &mut self,
        node: &Destination,
        task: Option<TaskId>,
        status: &Status,
    ) -> Result<(), Status> {
        if std::mem::replace(&mut self.is_reported, true) {
            return Ok(());
        }
        let why = match (NotConnected::among(status), std::error::Error::source(status)) {
            (Some(refused), _) => refused.to_string(),
            (None, Some(_)) => "the connection to its agent was lost".to_owned(),
            (None, None) => status.message().to_owned(),
        };
        if self.request.notices {
            let notice = v1::ServiceLogsResponse {
                task_id: task.map(|task| task.to_string()).unwrap_or_default(),
                node_name: node.name.clone(),
                node_id: node.id.clone(),
                node_error: if why.is_empty() { status.code().to_string() } else { why },
                ..Default::default()
            };
            self.send(vec![notice]).await;
        } else if let Some(task) = task.filter(|_| !self.request.follow) {
            let text = format!("logs of task {task} on node {} could not be read: {why}", node.name);
            return Err(Status::new(status.code(), text));
        }
        Ok(())
    }

    async fn send(&self, batch: Batch) {
        if !batch.is_empty() {
            // An error means that the caller is gone, and this task is about to be aborted.
            let _ = self.past.as_ref().unwrap_or(&self.live).send(batch).await;
        }
    }
}

/// A request that continues the current trace.
pub(super) fn traced<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(trace) = current_traceparent().and_then(|trace| trace.parse().ok()) {
        request.metadata_mut().insert("traceparent", trace);
    }
    request
}
