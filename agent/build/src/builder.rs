//! The builder of a host, and the life of one build in it: frontend, export, record.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use agent_engine::content::Digest;
use agent_engine::image::{CacheFilter, CachedStep};
use agent_engine::{Engine, EngineError};
use buildkit::control::{
    BuildHistoryRecord, BuildResultInfo, Descriptor, Exporter, SolveRequest, StatusResponse,
};
use buildkit::{Replies, gateway, rpc};
use futures::FutureExt as _;
use tokio::sync::{Semaphore, watch};
use tonic::Status;

use crate::error::{Error, Result};
use crate::export::{Exports, Response, provenance};
use crate::frontend::Bridge;
use crate::history::{Entry, History};
use crate::options::Options;
use crate::progress::{Progress, now};
use crate::session::{ARRIVAL_TIMEOUT, Sessions};
use crate::solve::source::local::Copies;
use crate::solve::{Build, Client};

/// Commands that run at once on each core. Many of them wait for the network.
const STEPS_PER_CORE: usize = 8;
/// Builds that end within this time share one garbage collection.
const TRIM_DELAY: Duration = Duration::from_secs(20);

/// Builds images on one engine. Clones share everything.
#[derive(Debug, Clone)]
pub struct Builder(pub(crate) Arc<Shared>);

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) engine: Engine,
    pub(crate) sessions: Sessions,
    pub(crate) copies: Copies,
    pub(crate) history: History,
    pub(crate) slots: Semaphore,
    is_trim_due: AtomicBool,
    /// By the client's id. A job stays for a moment after its end, for calls that come late.
    pub(crate) jobs: watch::Sender<HashMap<String, Job>>,
}

/// How other calls find a build.
#[derive(Debug, Clone)]
pub(crate) struct Job {
    pub(crate) bridge: Weak<Bridge>,
    pub(crate) progress: Progress,
    /// While it runs, unless the client keeps it out of the history.
    pub(crate) record: Option<BuildHistoryRecord>,
    pub(crate) error: Option<Error>,
}

impl Builder {
    /// One per engine.
    #[must_use]
    pub fn new(engine: Engine) -> Self {
        let history = History(engine.config().data_dir.join("build-history"));
        let slots =
            Semaphore::new(STEPS_PER_CORE * std::thread::available_parallelism().map_or(1, usize::from));
        let (sessions, copies, jobs, is_trim_due) = Default::default();
        Self(Arc::new(Shared { engine, sessions, copies, history, slots, is_trim_due, jobs }))
    }

    /// Removes steps from the build cache, and answers which. Without a filter, copies of contexts go too.
    ///
    /// # Errors
    /// When the records cannot be written.
    pub async fn prune(&self, filter: CacheFilter) -> Result<Vec<(String, CachedStep)>, EngineError> {
        if filter == CacheFilter::default() {
            self.0.copies.clear();
        }
        self.0.engine.prune_builds(filter).await
    }

    pub(crate) fn trim_soon(&self) {
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        if self.0.is_trim_due.swap(true, Ordering::SeqCst) {
            return;
        }
        let shared = Arc::downgrade(&self.0);
        runtime.spawn(async move {
            tokio::time::sleep(TRIM_DELAY).await;
            let Some(shared) = shared.upgrade() else { return };
            shared.is_trim_due.store(false, Ordering::SeqCst);
            shared.engine.trim_builds().await;
        });
    }

    pub(crate) async fn job(&self, id: &str) -> Result<Job, Status> {
        let mut news = self.0.jobs.subscribe();
        drop(tokio::time::timeout(2 * ARRIVAL_TIMEOUT, news.wait_for(|jobs| jobs.contains_key(id))).await);
        self.0
            .jobs
            .borrow()
            .get(id)
            .cloned()
            .ok_or_else(|| Status::not_found(format!("no such job {id:.100}")))
    }

    /// The progress of a build that is about to begin, under way or in the history.
    ///
    /// # Errors
    /// When there is none with this id.
    pub async fn progress(&self, id: &str) -> Result<Replies<StatusResponse>, Status> {
        let is_recent = self.0.jobs.borrow().contains_key(id);
        match (!is_recent).then(|| self.0.history.log(id)).flatten() {
            Some(events) => Ok(Box::pin(futures::stream::iter(events.into_iter().map(Ok)))),
            None => Ok(self.job(id).await?.progress.follow()),
        }
    }

    /// Runs a build, and answers its metadata. Dropping the future cancels it.
    pub fn build(&self, mut request: SolveRequest) -> futures::future::BoxFuture<'_, Result<Response>> {
        if request.exporters.is_empty() && !request.exporter_deprecated.is_empty() {
            request.exporters.push(Exporter {
                r#type: request.exporter_deprecated.clone(),
                attrs: request.exporter_attrs_deprecated.clone(),
            });
        }
        Box::pin(async move {
            let mut running = Running::new(self, &request);
            let outcome = self.run(request, &mut running).await;
            running.outcome = Some(outcome.clone());
            outcome
        })
    }

    async fn run(&self, request: SolveRequest, running: &mut Running<'_>) -> Result<Response> {
        crate::frontend::refuse_policies(request.source_policy.as_slice())?;
        let started = jiff::Timestamp::now();
        let client = match request.session.as_str() {
            "" => Client::Classic { context: None, logins: Default::default() },
            id => Client::Session(self.0.sessions.wait_for(id).await?),
        };
        let build = Build::new(self, request, client, running.progress.clone())?;
        let exports = Exports::of(&build)?;
        let bridge = Arc::new(Bridge::new(Arc::clone(&build)));
        let request = &build.request;
        running.announce(Arc::downgrade(&bridge));
        let result = if request.frontend.is_empty() && request.definition.is_none() {
            // The client is the frontend, and calls the gateway.
            bridge.returned.wait().await.clone()?
        } else {
            let SolveRequest { frontend, definition, frontend_attrs: frontend_opt, frontend_inputs, .. } =
                request.clone();
            bridge
                .solve(gateway::SolveRequest {
                    frontend,
                    definition,
                    frontend_opt,
                    frontend_inputs,
                    ..Default::default()
                })
                .await?
        };
        let response = exports.run(&bridge, result, started).boxed().await?;
        running.attach(&provenance::statement(
            &build,
            &Options::from_list("mode=max"),
            &Default::default(),
            started,
        ));
        Ok(response)
    }
}

/// Closes the log of a build and records it, however it ends.
struct Running<'a> {
    builder: &'a Builder,
    progress: Progress,
    entry: Entry,
    is_internal: bool,
    /// None: cancelled.
    outcome: Option<Result<Response>>,
}

impl<'a> Running<'a> {
    fn new(builder: &'a Builder, request: &SolveRequest) -> Self {
        let record = BuildHistoryRecord {
            r#ref: request.r#ref.clone(),
            frontend: request.frontend.clone(),
            frontend_attrs: request
                .frontend_attrs
                .iter()
                .map(|(key, value)| (key.clone(), crate::plan::source::redacted(value)))
                .collect(),
            exporters: request.exporters.clone(),
            created_at: now(),
            ..BuildHistoryRecord::default()
        };
        let entry = Entry { record, provenance: Vec::new() };
        Self { builder, progress: Progress::default(), entry, is_internal: request.internal, outcome: None }
    }

    fn announce(&self, bridge: Weak<Bridge>) {
        let record = &self.entry.record;
        let is_listed = !self.is_internal && record.completed_at.is_none();
        let error = self.outcome.clone().and_then(Result::err);
        let job =
            Job { bridge, error, progress: self.progress.clone(), record: is_listed.then(|| record.clone()) };
        self.builder.0.jobs.send_modify(|jobs| drop(jobs.insert(record.r#ref.clone(), job)));
    }

    fn attach(&mut self, statement: &serde_json::Value) {
        self.entry.provenance = statement["predicate"].to_string().into();
        let descriptor = Descriptor {
            media_type: "application/vnd.in-toto+json".to_owned(),
            digest: Digest::of(&self.entry.provenance).to_string(),
            size: self.entry.provenance.len() as i64,
            annotations: [(
                "in-toto.io/predicate-type".to_owned(),
                statement["predicateType"].as_str().unwrap_or_default().to_owned(),
            )]
            .into(),
        };
        self.entry.record.result =
            Some(BuildResultInfo { attestations: vec![descriptor], ..Default::default() });
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.progress.close();
        let shared = &self.builder.0;
        let record = &mut self.entry.record;
        let events = self.progress.events();
        match self.outcome.clone().map_or(Err(Status::cancelled("context canceled")), |outcome| Ok(outcome?))
        {
            Ok(response) => record.exporter_response = response,
            Err(status) => {
                record.error = Some(rpc::Status {
                    code: status.code().into(),
                    message: status.message().to_owned(),
                    details: Vec::new(),
                });
            }
        }
        for vertex in events.iter().flat_map(|event| &event.vertexes) {
            record.num_total_steps += i32::from(vertex.completed.is_none());
            record.num_completed_steps += i32::from(vertex.completed.is_some());
            record.num_cached_steps += i32::from(vertex.cached);
        }
        record.completed_at = now();
        if !self.is_internal
            && let Err(error) = shared.history.add(&self.entry, events)
        {
            tracing::warn!(%error, "cannot record a build in the history");
        }
        self.announce(Weak::new());
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let jobs = shared.jobs.clone();
        let id = self.entry.record.r#ref.clone();
        runtime.spawn(async move {
            tokio::time::sleep(ARRIVAL_TIMEOUT).await;
            jobs.send_modify(|jobs| jobs.retain(|known, job| *known != id || job.bridge.strong_count() > 0));
        });
    }
}
