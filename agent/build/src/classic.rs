//! Builds for clients without BuildKit. The graph is the same, solved one instruction after the other, so that its log reads
//! as that of Docker's classic builder: `Step 1/9 : FROM debian`.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use agent_engine::Building;
use agent_engine::content::Digest;
use agent_engine::image::Credentials;
use buildkit::control::{SolveRequest, StatusResponse};
use buildkit::{Replies, gateway};
use futures::future::{BoxFuture, FutureExt as _};

use crate::builder::Builder;
use crate::client::Client;
use crate::error::{Error, Invalid, Result};
use crate::export::{Exports, Response};
use crate::frontend::context::{Contexts, Project};
use crate::frontend::{Bridge, CONFIG, planning};
use crate::graph::Graph;
use crate::language::lines::parse;
use crate::plan::Plan;
use crate::progress::Progress;
use crate::snapshot::Files;
use crate::solve::Build;

/// A build whose Dockerfile has been found.
#[derive(Debug)]
pub struct Classic {
    bridge: Bridge,
    project: Project,
}

impl Classic {
    /// `context` is what a [`Building`] has taken in; without one the request names a remote context.
    pub fn new(
        builder: &Builder,
        request: SolveRequest,
        context: Option<(Digest, Building)>,
        logins: BTreeMap<String, Credentials>,
    ) -> BoxFuture<'_, Result<Self>> {
        Box::pin(async move {
            let context = context.map(|(id, owner)| Arc::new(Files::new(id, owner)));
            let client = Client::Classic { context: context.clone(), logins };
            let bridge =
                Bridge::new(Build::new(&builder.0.worker, request, client, None, Progress::default())?);
            let project = contexts(&bridge).project().await?;
            let file = &project.dockerfile;
            if file.text.is_empty() {
                return Err(Invalid::EmptyDockerfile(file.name.clone()).into());
            }
            parse(&file.text).map_err(|error| Error::in_dockerfile(error, file))?;
            // Clients send these two even if .dockerignore names them.
            if let (Some(files), Ok(ignored)) = (context, dockerignore::Patterns::new(&project.ignored)) {
                let hidden = [&project.dockerfile.name, ".dockerignore"]
                    .into_iter()
                    .filter(|path| ignored.exclude(path));
                let hidden = hidden.map(Vec::from).collect();
                files.owner.amend(&files.id, hidden, None).await?;
            }
            Ok(Self { bridge, project })
        })
    }

    /// All that is to be printed is in the logs of these events.
    pub fn progress(&self) -> Replies<StatusResponse> {
        self.bridge.build.progress.follow()
    }

    /// Runs the build, and returns its metadata. Dropping the future cancels it.
    pub fn run(self) -> BoxFuture<'static, Result<Response>> {
        Box::pin(async move {
            let outcome = self.steps().await;
            self.bridge.build.progress.close();
            outcome
        })
    }

    async fn steps(&self) -> Result<Response> {
        let build = &self.bridge.build;
        let started = jiff::Timestamp::now();
        let exports = Exports::of(build)?;
        build.import_caches(&[]).boxed().await;
        let (_, plan) =
            planning::plans(contexts(&self.bridge), &self.project).await?.pop().unwrap_or_default();
        self.solve_in_order(&plan).await?;
        let metadata = [(CONFIG.to_owned(), serde_json::to_vec(&plan.config.0)?)].into();
        let result = Some(gateway::result::Result::Ref(self.bridge.register(plan.definition)?));
        exports
            .run(&self.bridge, gateway::Result { metadata, result, ..Default::default() }, started)
            .boxed()
            .await
    }

    async fn solve_in_order(&self, plan: &Plan) -> Result<()> {
        let build = &self.bridge.build;
        let graph = Graph::load(&plan.definition)?;
        let log = build.progress.task("steps");
        let may_reuse =
            !build.options.is_on("no-cache") && (!build.is_cache_limited() || build.cache.has_local_images());
        let mut seen = HashSet::new();
        // A digest of the instructions so far and of their layers.
        let mut chain = String::new();
        let mut without_layer = Vec::new();
        for (number, (instruction, edge)) in (1..).zip(&plan.steps) {
            log.say(&format!("Step {number}/{} : {instruction}", plan.steps.len()));
            let state = graph.state(edge)?;
            let Some(output) = &state else { continue };
            let top = build.layers(&state).await?.pop().map(|layer| layer.stored.diff_id);
            chain = Digest::of(format!("{chain} {top:?} {instruction}").as_bytes()).to_string();
            let is_first = seen.insert(output.id());
            let is_cached = if instruction.get(..4).is_some_and(|word| word.eq_ignore_ascii_case("FROM")) {
                false
            } else if is_first {
                build.node(&output.node).await?.is_cached
            } else {
                // ENV and its like make no layer. Docker caches them all the same, and clients count these lines.
                without_layer.push(chain.clone());
                may_reuse && build.staging().alias(&chain).await?.is_some()
            };
            if is_cached {
                log.say(" ---> Using cache");
            }
            log.say(&format!(" ---> {:.12}", output.node.id.trim_start_matches("sha256:")));
        }
        if let Some(step) = build.cache.used(None).pop() {
            for chain in &without_layer {
                build.staging().set_alias(chain, &step.key).await?;
            }
        }
        Ok(())
    }
}

fn contexts(bridge: &Bridge) -> Contexts<'_> {
    Contexts { build: &bridge.build, options: &bridge.build.options, inputs: &bridge.inputs }
}
