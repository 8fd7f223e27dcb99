//! Streams the log of a page to its browser: the last lines, then new ones, or the lines around one moment.

mod line;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures::stream::{BoxStream, StreamExt as _, TryStreamExt as _};
use proto::v1::control_client::ControlClient;
use proto::v1::node_control_client::NodeControlClient;
use proto::v1::{ContainerLogsRequest, ServiceLogsRequest, ServiceLogsResponse};
use regex::{Regex, RegexBuilder};
use serde::Serialize;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;

use crate::url::Url;
use crate::view::is_outage;
use crate::{Result, Transport, ui};

/// The most lines in one message. A browser could not keep up with more.
pub(crate) const MAX_LINES: u32 = 300;
const MAX_PATTERN_BYTES: usize = 1 << 20;
const SEND_INTERVAL: Duration = Duration::from_millis(200);
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// For a search through the logs of all nodes to begin its answer.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(120);

/// Which lines a page shows.
pub(crate) struct Query {
    /// The cluster, or the agent of `container`.
    pub(crate) transport: Transport,
    /// A container of one host, instead of what `request` names.
    pub(crate) container: Option<String>,
    pub(crate) request: ServiceLogsRequest,
    /// Only the lines around this time.
    pub(crate) around_ns: Option<u64>,
    /// The page that shows a line among its neighbours.
    pub(crate) context: Url,
}

/// Sends lines until there can be no more. After an outage it resumes behind the last one.
pub(crate) async fn follow(query: Query, updates: mpsc::Sender<Update>) {
    let grep = &query.request.grep;
    let pattern = (!grep.is_empty()).then(|| RegexBuilder::new(grep).size_limit(MAX_PATTERN_BYTES).build());
    let mut reader = Reader {
        query,
        updates,
        pattern: None,
        lines: VecDeque::new(),
        notices: BTreeSet::new(),
        sent_ns: None,
    };
    match pattern.transpose() {
        Ok(pattern) => reader.pattern = pattern,
        Err(error) => {
            return reader.fail(&Status::invalid_argument(format!("the search is not valid: {error}"))).await;
        }
    }
    loop {
        let outcome = match reader.query.around_ns {
            Some(time) => reader.read_around(time).await,
            None => reader.read_latest().await,
        };
        if let Err(status) = &outcome {
            reader.fail(status).await;
        }
        // A container that has ended may be started or created again.
        let may_continue = reader.query.request.follow && reader.query.container.is_some();
        if !may_continue && !outcome.is_err_and(|status| is_outage(&status)) {
            return;
        }
        sleep(RETRY_DELAY).await;
        reader.notices.clear();
    }
}

struct Reader {
    query: Query,
    updates: mpsc::Sender<Update>,
    pattern: Option<Regex>,
    /// Those that are not sent yet.
    lines: VecDeque<ServiceLogsResponse>,
    notices: BTreeSet<String>,
    /// The time of the newest line that was sent.
    sent_ns: Option<u64>,
}

impl Reader {
    async fn open(
        &self,
        request: ServiceLogsRequest,
    ) -> Result<BoxStream<'static, Result<ServiceLogsResponse>>> {
        let transport = self.query.transport.clone().with_timeout(SEARCH_TIMEOUT);
        let Some(container) = self.query.container.clone() else {
            let mut request = ServiceLogsRequest { notices: true, ..request };
            if request.until_ns.is_some() && request.grep.is_empty() {
                // Only in a search does `tail` count from the end of the range.
                request.grep = "^".to_owned();
            }
            return Ok(ControlClient::new(transport).service_logs(request).await?.into_inner().boxed());
        };
        let ServiceLogsRequest { follow, since_ns, until_ns, .. } = request;
        // An engine cannot search, and counts `tail` from the end of its log.
        let tail = request.tail.filter(|_| self.pattern.is_none() && until_ns.is_none());
        let request =
            ContainerLogsRequest { container, follow, tail, since_ns, until_ns, ..Default::default() };
        let stream = NodeControlClient::new(transport).container_logs(request).await?.into_inner();
        Ok(stream
            .map_ok(|response| ServiceLogsResponse { line: response.line, ..Default::default() })
            .boxed())
    }

    /// Keeps the last `tail` lines of all tasks together: further back, those of busy tasks would be missing.
    async fn read_past(&mut self, request: ServiceLogsRequest) -> Result<()> {
        let tail = request.tail.unwrap_or(MAX_LINES);
        let mut stream = self.open(ServiceLogsRequest { follow: false, ..request }).await?;
        while let Some(response) = stream.try_next().await? {
            self.push(response, tail);
        }
        Ok(())
    }

    async fn read_around(&mut self, time_ns: u64) -> Result<()> {
        let request = ServiceLogsRequest {
            since_ns: None,
            until_ns: None,
            follow: false,
            ..self.query.request.clone()
        };
        let tail = request.tail.min(Some(MAX_LINES / 3));
        self.read_past(ServiceLogsRequest {
            until_ns: Some(time_ns.saturating_sub(1)),
            tail,
            ..request.clone()
        })
        .await?;
        let mut after =
            self.open(ServiceLogsRequest { since_ns: Some(time_ns), tail: None, ..request }).await?;
        while self.lines.len() < MAX_LINES as usize
            && let Some(response) = after.try_next().await?
        {
            self.push(response, MAX_LINES);
        }
        self.send().await;
        Ok(())
    }

    async fn read_latest(&mut self) -> Result<()> {
        let request = self.query.request.clone();
        if self.sent_ns.is_none() {
            self.read_past(request.clone()).await?;
            self.send().await;
        }
        if !request.follow {
            return Ok(());
        }
        let since_ns = self.sent_ns.map(|time| time.saturating_add(1)).or(request.since_ns);
        let mut stream =
            self.open(ServiceLogsRequest { since_ns, tail: Some(MAX_LINES + 1), ..request }).await?;
        self.send().await;
        while let Some(first) = stream.try_next().await? {
            let deadline = Instant::now() + SEND_INTERVAL;
            let mut has_dropped = self.push(first, MAX_LINES);
            while Instant::now() < deadline
                && let Ok(Some(response)) = timeout_at(deadline, stream.next()).await
            {
                has_dropped |= self.push(response?, MAX_LINES);
            }
            if has_dropped {
                self.notices
                    .insert("Lines came too fast, and some are left out. Narrow the search.".to_owned());
            }
            self.send().await;
        }
        Ok(())
    }

    /// Returns whether an older line had to go.
    fn push(&mut self, response: ServiceLogsResponse, limit: u32) -> bool {
        if !response.node_error.is_empty() {
            self.notices
                .insert(format!("Lines of node {} are missing: {}", response.node_name, response.node_error));
        }
        let Some(line) = &response.line else { return false };
        let is_search =
            self.pattern.is_some() || self.query.request.until_ns.or(self.query.around_ns).is_some();
        if is_search && self.query.container.is_none() && response.service_name.is_empty() {
            self.notices.insert("The controller is too old to search more than the last lines.".to_owned());
        }
        // Engines and older controllers do not filter.
        let task = &self.query.request.task;
        let is_match =
            self.pattern.as_ref().is_none_or(|it| it.is_match(&String::from_utf8_lossy(&line.data)));
        if is_match && (task.is_empty() || *task == response.task_id) {
            self.lines.push_back(response);
        }
        self.lines.len() > limit as usize && self.lines.pop_front().is_some()
    }

    async fn fail(&mut self, status: &Status) {
        self.lines.clear();
        self.notices.insert(ui::reason(status));
        self.send().await;
    }

    async fn send(&mut self) {
        let mut lines = String::new();
        for response in self.lines.drain(..) {
            self.sent_ns = self.sent_ns.max(response.line.as_ref().map(|line| line.time_ns));
            lines += &line::render(&response, &self.query, self.pattern.as_ref()).into_string();
        }
        let notice = Vec::from_iter(self.notices.clone()).join("\n");
        // Without a receiver this task is about to be aborted.
        let _ = self.updates.send(Update::Log { lines, notice }).await;
    }
}

/// A message to `assets/live.js`.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub(crate) enum Update {
    /// How many parts the page has, and the HTML of those that changed.
    Parts { count: usize, changed: BTreeMap<usize, String> },
    /// Why the page could not be rendered; the browser keeps what it shows.
    Stale { reason: String },
    /// Further log lines as HTML, and what to know about the log as text.
    Log { lines: String, notice: String },
}
