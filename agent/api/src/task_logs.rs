//! The service `TaskLogs`: the lines of this node's tasks, running or removed, for a controller.

use std::io;
use std::time::Duration;

use agent_engine::container::logs::{LogQuery, LogSink, TaskLog, now_ns};
use agent_engine::{LogEntry, LogOptions};
use prost::Message as _;
use proto::v1::task_logs_server::TaskLogs;
use proto::{Reply, Responses, v1};
use regex::bytes::Regex;
use tokio::sync::{Semaphore, mpsc};
use tonic::{Request, Status};

use super::{Api, log, traced};

/// Calls at a time; each has a thread.
const MAX_CALLS: usize = 512;
static CALLS: Semaphore = Semaphore::const_new(MAX_CALLS);
/// A response is sent when its lines have this size.
const BATCH_BYTES: usize = 64 << 10;
/// After this much silence an empty response shows the controller that a long search is still going on.
const HEARTBEAT: Duration = Duration::from_secs(2);
/// Metadata of the response: this node's clock before it began to read.
const CLOCK: &str = "roadstead-clock-ns";
/// Metadata of a request for a stack: tasks of services other than `service_ids` count if they were created since then.
const STACK_SINCE: &str = "roadstead-stack-since-ms";

#[tonic::async_trait]
impl TaskLogs for Api {
    async fn read_task_logs(
        &self,
        request: Request<v1::ReadTaskLogsRequest>,
    ) -> Reply<Responses<v1::ReadTaskLogsResponse>> {
        let began_ns = now_ns();
        let stack_since_ms =
            request.metadata().get(STACK_SINCE).and_then(|ms| ms.to_str().ok()?.parse().ok()).unwrap_or(0);
        let mut response =
            traced("ReadTaskLogs", request, async |request| read(self, request, stack_since_ms)).await?;
        response.metadata_mut().insert(CLOCK, began_ns.into());
        Ok(response)
    }
}

fn read(
    api: &Api,
    request: v1::ReadTaskLogsRequest,
    stack_since_ms: u64,
) -> Result<Responses<v1::ReadTaskLogsResponse>, Status> {
    let v1::ReadTaskLogsRequest { query, service_ids, allowed_services, resume_ns } = request;
    let asked = query.unwrap_or_default();
    let grep = (!asked.grep.is_empty()).then(|| Regex::new(&asked.grep)).transpose();
    let grep = grep.map_err(|error| Status::invalid_argument(format!("grep: {error}")))?;
    let options = LogOptions {
        follow: asked.follow,
        tail: asked.tail.map(|lines| lines as usize),
        since_ns: asked.since_ns,
        until_ns: asked.until_ns,
        ..LogOptions::default()
    };
    let permit = CALLS.try_acquire().map_err(|_| {
        Status::resource_exhausted(format!("{MAX_CALLS} clients are reading its logs already; close some"))
    })?;
    let (sender, responses) = mpsc::channel(2);
    let next = v1::ReadTaskLogsResponse::default();
    let mut batcher =
        Batcher { asked, service_ids, stack_since_ms, allowed_services, sender, next, bytes: 0 };
    let reader = api.engine.task_logs();
    std::thread::Builder::new().name("task-logs".to_owned()).spawn(move || {
        if let Err(error) = reader.read(&LogQuery { options, grep, resume_ns }, &mut batcher) {
            // An error means that the caller is gone.
            let _ = batcher.sender.blocking_send(Err(Status::unavailable(error.to_string())));
        }
        drop(permit);
    })?;
    Ok(Box::pin(futures::stream::unfold(responses, |mut responses| async move {
        let next = tokio::time::timeout(HEARTBEAT, responses.recv()).await;
        Some((next.unwrap_or_else(|_| Some(Ok(v1::ReadTaskLogsResponse::default())))?, responses))
    })))
}

/// Gathers the lines of the tasks that a request names into responses.
struct Batcher {
    asked: v1::ServiceLogsRequest,
    service_ids: Vec<String>,
    stack_since_ms: u64,
    allowed_services: Vec<String>,
    sender: mpsc::Sender<Result<v1::ReadTaskLogsResponse, Status>>,
    next: v1::ReadTaskLogsResponse,
    /// The size of the lines in `next`.
    bytes: usize,
}

impl Batcher {
    /// A service that exists goes by its ID, which tells it from an earlier one of the same name.
    fn is_named(&self, log: &TaskLog) -> bool {
        let id = &log.origin.service_id;
        let goes_by_name = self.service_ids.is_empty() || id.is_empty();
        self.service_ids.contains(id)
            || match self.asked.stack.as_str() {
                "" => goes_by_name && [&log.service, id].contains(&&self.asked.service),
                // A deploy may add services while the stack is followed.
                stack => {
                    (log.created_ms >= self.stack_since_ms || self.next.caught_up)
                        && log.stack.as_deref() == Some(stack)
                }
            }
    }

    fn is_allowed(&self, service: &str) -> bool {
        let covers = |rule: &String| {
            rule.strip_suffix('*').map_or(rule == service, |start| service.starts_with(start))
        };
        self.allowed_services.is_empty() || self.allowed_services.iter().any(covers)
    }

    fn send(&mut self) -> io::Result<()> {
        self.bytes = 0;
        let response = v1::ReadTaskLogsResponse { lines: std::mem::take(&mut self.next.lines), ..self.next };
        self.sender.blocking_send(Ok(response)).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl LogSink for Batcher {
    fn wants(&mut self, log: &TaskLog) -> bool {
        if !self.is_named(log) || !self.is_allowed(&log.service) {
            return false;
        }
        self.next.tasks = self.next.tasks.saturating_add(1);
        ["", &log.task].contains(&self.asked.task.as_str())
            && [0, log.origin.revision].contains(&self.asked.revision)
    }

    fn line(&mut self, log: &TaskLog, line: LogEntry) -> io::Result<()> {
        let attributes = self.asked.details.then(|| log.attributes.clone().into_iter().collect());
        let line = v1::ServiceLogsResponse {
            task_id: log.task.clone(),
            slot: log.slot,
            service_name: log.service.clone(),
            revision: log.origin.revision,
            line: Some(log::line(line, attributes.unwrap_or_default())),
            ..v1::ServiceLogsResponse::default()
        };
        self.bytes += line.encoded_len();
        self.next.lines.push(line);
        if self.bytes < BATCH_BYTES { Ok(()) } else { self.send() }
    }

    fn caught_up(&mut self) -> io::Result<()> {
        let was_told = std::mem::replace(&mut self.next.caught_up, true);
        if was_told && self.next.lines.is_empty() { Ok(()) } else { self.send() }
    }

    fn check_open(&self) -> io::Result<()> {
        if self.sender.is_closed() { Err(io::ErrorKind::BrokenPipe.into()) } else { Ok(()) }
    }
}
