//! The gRPC service `Builds`: images from Dockerfiles.

use std::collections::BTreeMap;

use agent_build::{BuildError, Outcome, Progress, Reporter, Request as BuildRequest, Source};
use agent_engine::container::Limits;
use agent_engine::content::Digest;
use agent_engine::image::{CacheFilter, CachedStep, DraftLayer, Reference};
use proto::v1;
use proto::v1::build_image_response::Message as Answer;
use proto::v1::builds_server::Builds;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};
use tracing::Instrument;

use super::archive::{Part, feed};
use crate::api::push::credentials;
use crate::api::{Answers, Api, STREAM_QUEUE, traced};
use crate::clock::now_ms;
use crate::error;

#[tonic::async_trait]
impl Builds for Api {
    type BuildImageStream = Answers<v1::BuildImageResponse>;

    async fn build_image(
        &self,
        request: Request<Streaming<v1::BuildImageRequest>>,
    ) -> Result<Response<Self::BuildImageStream>, Status> {
        traced("BuildImage", request, async |requests| build(self, requests).await).await
    }

    async fn list_build_cache(
        &self,
        request: Request<v1::ListBuildCacheRequest>,
    ) -> Result<Response<v1::ListBuildCacheResponse>, Status> {
        traced("ListBuildCache", request, async |_| {
            let steps = self.engine.images().cached_steps().await.map_err(|fault| error::pull(&fault))?;
            Ok(shown(&steps))
        })
        .await
    }

    async fn prune_build_cache(
        &self,
        request: Request<v1::PruneBuildCacheRequest>,
    ) -> Result<Response<v1::ListBuildCacheResponse>, Status> {
        traced("PruneBuildCache", request, async |request| {
            let unused_ms = request.unused_seconds.saturating_mul(1000);
            let unused_since_ms = (unused_ms > 0).then(|| now_ms().saturating_sub(unused_ms));
            let filter = CacheFilter { unused_since_ms, keep_bytes: request.keep_bytes };
            let gone = self.engine.prune_builds(filter).await.map_err(|fault| error::engine(&fault))?;
            Ok(shown(&gone))
        })
        .await
    }
}

fn shown(steps: &[(String, CachedStep)]) -> v1::ListBuildCacheResponse {
    let one = |(key, step): &(String, CachedStep)| v1::CachedBuildStep {
        id: Digest::of(key.as_bytes()).hex().chars().take(12).collect(),
        step: step.what.clone(),
        size_bytes: step.layer.as_ref().map_or(0, DraftLayer::size),
        created_at_ms: step.created_ms,
        used_at_ms: step.used_ms,
        uses: step.uses,
    };
    v1::ListBuildCacheResponse { steps: steps.iter().map(one).collect() }
}

fn request(open: v1::BuildImageOpen) -> Result<BuildRequest, Status> {
    let names = open
        .names
        .iter()
        .map(|name| name.parse::<Reference>().map_err(|fault| error::invalid_field("names", fault)));
    Ok(BuildRequest {
        dockerfile: open.dockerfile,
        names: names.collect::<Result<_, _>>()?,
        arguments: open.arguments.into_iter().collect(),
        labels: open.labels.into_iter().collect(),
        target: open.target,
        platforms: agent_build::platforms(&open.platforms.join(","))
            .map_err(|rule| error::invalid_field("platforms", rule))?,
        pull: open.pull,
        no_cache: open.no_cache,
        no_cache_stages: open.no_cache_stages.into_iter().collect(),
        network: open.network,
        hosts: open.hosts.into_iter().collect(),
        shm_size: (open.shm_bytes > 0).then_some(open.shm_bytes),
        limits: Limits {
            memory_bytes: (open.memory_bytes > 0).then_some(open.memory_bytes),
            ..Limits::default()
        },
        secrets: open.secrets.into_iter().map(|secret| (secret.id, secret.value)).collect(),
        logins: open
            .auths
            .iter()
            .map(|auth| (auth.registry.clone(), credentials(auth)))
            .collect::<BTreeMap<_, _>>(),
        insecure: open.insecure,
        contexts: open.contexts.into_iter().map(|(name, image)| (name, Source::Image(image))).collect(),
        parallel: true,
        ..BuildRequest::default()
    })
}

async fn build(
    api: &Api,
    mut requests: Streaming<v1::BuildImageRequest>,
) -> Result<Answers<v1::BuildImageResponse>, Status> {
    use v1::build_image_request::Message;
    let first = requests.message().await?.and_then(|request| request.message);
    let Some(Message::Open(open)) = first else {
        return Err(error::invalid_field("open", "must be the first message"));
    };
    let request = request(open)?;
    let mut pieces = feed(requests, |request| match request.message {
        Some(Message::Context(data)) => Part::Archive(data.into()),
        Some(Message::Complete(true)) => Part::Complete,
        _ => Part::Other,
    });
    let (engine, building) = (api.engine.clone(), api.engine.building());
    let (answers, stream) = mpsc::channel(STREAM_QUEUE);
    let work = async move {
        // Nothing at all is no archive, but a build without a context.
        let context = match pieces.recv().await {
            None => None,
            Some(first) => {
                let (sender, archive) = mpsc::channel(4);
                let pass_on = async move {
                    let mut next = Some(first);
                    while let Some(piece) = next {
                        if sender.send(piece).await.is_err() {
                            return;
                        }
                        next = pieces.recv().await;
                    }
                };
                let (taken, ()) = tokio::join!(building.take_in(archive), pass_on);
                match taken {
                    Ok(tree) => Some(tree),
                    Err(fault) => return drop(answers.send(Err(error::engine(&fault))).await),
                }
            }
        };
        let request = BuildRequest { context, ..request };
        let dockerfile = request.dockerfile.clone();
        let (reporter, progress) = Reporter::new();
        let (built, ()) =
            tokio::join!(agent_build::build(&engine, building, request, reporter), tell(progress, &answers));
        let last = match built {
            Ok(built) => {
                let (steps, cached) = (number(built.steps.0), number(built.steps.1));
                let message = Answer::Done(v1::BuildImageDone { id: built.id.to_string(), steps, cached });
                Ok(v1::BuildImageResponse { message: Some(message) })
            }
            Err(fault) => Err(status(&fault, &dockerfile)),
        };
        // The client may have hung up; the image is here all the same.
        let _ = answers.send(last).await;
    };
    tokio::spawn(work.in_current_span());
    Ok(Box::pin(ReceiverStream::new(stream)))
}

fn number(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

fn status(fault: &BuildError, dockerfile: &str) -> Status {
    let code = match fault {
        BuildError::Fault(_) => Code::InvalidArgument,
        BuildError::GivenUp => Code::Cancelled,
        BuildError::Command { .. } | BuildError::Step { .. } => Code::FailedPrecondition,
        BuildError::Engine(fault) => return error::engine(fault),
    };
    Status::new(code, fault.explain(dockerfile))
}

async fn tell(
    mut progress: mpsc::Receiver<Progress>,
    answers: &mpsc::Sender<Result<v1::BuildImageResponse, Status>>,
) {
    while let Some(event) = progress.recv().await {
        let step = |step: usize| v1::BuildStep { number: number(step), ..v1::BuildStep::default() };
        let message = match event {
            Progress::Started { step: at, steps, name, .. } => {
                Answer::Step(v1::BuildStep { count: number(steps), name, ..step(at) })
            }
            Progress::Note { step: at, text } => Answer::Step(v1::BuildStep { note: text, ..step(at) }),
            Progress::Output { step, stderr, data } => {
                Answer::Output(v1::BuildOutput { step: number(step), stderr, data })
            }
            Progress::Ended { step: at, outcome } => {
                let (outcome, error) = match outcome {
                    Outcome::Done(_) => (v1::BuildOutcome::Done, String::new()),
                    Outcome::Cached(_) => (v1::BuildOutcome::Cached, String::new()),
                    Outcome::Failed(why) => (v1::BuildOutcome::Failed, why),
                };
                Answer::Step(v1::BuildStep { outcome: outcome.into(), error, ..step(at) })
            }
        };
        if answers.send(Ok(v1::BuildImageResponse { message: Some(message) })).await.is_err() {
            // The client has gone: the build hears it from here.
            return;
        }
    }
}
