//! The builder of a host, and the life of one build in it: frontend, export, record.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use agent_engine::content::Digest;
use agent_engine::image::{CacheFilter, CachedStep};
use agent_engine::space::Work;
use agent_engine::{Engine, EngineError};
use buildkit::control::{
    BuildHistoryRecord, BuildResultInfo, Descriptor, Exporter, SolveRequest, StatusResponse,
};
use buildkit::{Replies, gateway, rpc};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tonic::Status;

use crate::client::Client;
use crate::error::{Error, Failure, Result};
use crate::export::provenance::Provenance;
use crate::export::{Exports, Response};
use crate::frontend::Bridge;
use crate::history::{Entry, History};
use crate::operator::Operator;
use crate::options::Options;
use crate::progress::{Progress, now};
use crate::session::ARRIVAL_TIMEOUT;
use crate::solve::Build;
use crate::worker::Worker;

/// Builds images on one engine. Clones share everything.
#[derive(Debug, Clone)]
pub struct Builder(pub(crate) Arc<Shared>);

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) worker: Arc<Worker>,
    pub(crate) history: History,
    /// Builds by the ID that their client chose. A finished one stays for a moment, for calls that come late.
    pub(crate) jobs: watch::Sender<HashMap<String, Job>>,
}

/// A running build, as the status and gateway calls of its client see it.
#[derive(Debug, Clone)]
pub(crate) struct Job {
    pub(crate) bridge: Weak<Bridge>,
    pub(crate) progress: Progress,
    /// The history record of a running build; `None` once it ends, or if the client wants no record.
    pub(crate) record: Option<BuildHistoryRecord>,
    pub(crate) error: Option<Error>,
}

impl Builder {
    /// Creates the builder. An engine must have only one.
    #[must_use]
    pub fn new(engine: Engine) -> Self {
        let history = History(engine.config().data_dir.join("build-history"));
        let worker = Arc::new(Worker::new(engine));

        let weak = Arc::downgrade(&worker);
        worker.engine.add_build_cache(move || {
            if let Some(worker) = weak.upgrade() {
                worker.contexts.clear();
            }
        });
        Self(Arc::new(Shared { worker, history, jobs: watch::Sender::default() }))
    }

    /// Removes steps from the build cache, and returns them. Without a filter, cached contexts are removed too.
    pub async fn prune(&self, filter: CacheFilter) -> Result<Vec<(String, CachedStep)>, EngineError> {
        if filter == CacheFilter::default() {
            self.0.worker.contexts.clear();
        }
        self.0.worker.engine.prune_builds(filter).await
    }

    /// Finds a build. Clients call this at the same time as they start it, so it waits for the build to appear.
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
    pub async fn progress(&self, id: &str) -> Result<Replies<StatusResponse>, Status> {
        let is_recent = self.0.jobs.borrow().contains_key(id);
        match (!is_recent).then(|| self.0.history.log(id)).flatten() {
            Some(events) => Ok(Box::pin(futures::stream::iter(events.into_iter().map(Ok)))),
            None => Ok(self.job(id).await?.progress.follow()),
        }
    }

    /// Runs a build, and returns its metadata. Dropping the future cancels it.
    pub fn build(&self, request: SolveRequest) -> BoxFuture<'_, Result<Response>> {
        self.build_for(None, request)
    }

    pub(crate) fn build_for(
        &self,
        operator: Option<Operator>,
        mut request: SolveRequest,
    ) -> BoxFuture<'_, Result<Response>> {
        if request.exporters.is_empty() && !request.exporter_deprecated.is_empty() {
            request.exporters.push(Exporter {
                r#type: request.exporter_deprecated.clone(),
                attrs: request.exporter_attrs_deprecated.clone(),
            });
        }
        Box::pin(async move {
            let mut running = Running::new(self, &request);
            let engine = &self.0.worker.engine;
            let work = Work::new("the build", &engine.config().data_dir);
            let guarded = engine.space().run(work, self.run(operator, request, &mut running).boxed()).await;

            let outcome = guarded.unwrap_or_else(|refusal| Err(Failure::NoRoom(refusal).into()));
            running.outcome = Some(outcome.clone());
            outcome
        })
    }

    async fn run(
        &self,
        operator: Option<Operator>,
        request: SolveRequest,
        running: &mut Running<'_>,
    ) -> Result<Response> {
        crate::frontend::refuse_policies(request.source_policy.as_slice())?;
        let started = jiff::Timestamp::now();
        let client = match request.session.as_str() {
            "" => Client::Classic { context: None, logins: Default::default() },
            id => Client::Session(self.0.worker.sessions.wait_for(id).await?),
        };
        let build = Build::new(&self.0.worker, request, client, operator, running.progress.clone())?;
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
        let options = Options::from_list("mode=max");
        running.attach(&Provenance::of(&build, started).statement(&options, &Default::default()));
        Ok(response)
    }
}

/// Closes the log of a build and records it, however it ends.
struct Running<'a> {
    builder: &'a Builder,
    progress: Progress,
    entry: Entry,
    is_internal: bool,
    /// Stays `None` if the build is cancelled.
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

    /// Publishes the current state of the build in the list of jobs.
    fn announce(&self, bridge: Weak<Bridge>) {
        let record = &self.entry.record;
        let is_listed = !self.is_internal && record.completed_at.is_none();
        let error = self.outcome.clone().and_then(Result::err);
        let job =
            Job { bridge, error, progress: self.progress.clone(), record: is_listed.then(|| record.clone()) };
        self.builder.0.jobs.send_modify(|jobs| drop(jobs.insert(record.r#ref.clone(), job)));
    }

    /// Attaches the provenance to the history record, for `buildx history inspect`.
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
        match self.outcome.clone().unwrap_or(Err(Error::Cancelled)).map_err(Status::from) {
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
