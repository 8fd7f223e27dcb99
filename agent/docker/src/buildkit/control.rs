//! What every client asks: who builds here, to begin a build, how it goes, and what the cache has.

use std::collections::HashMap;
use std::pin::Pin;

use agent_engine::content::Digest;
use agent_engine::image::{CacheFilter, CachedStep, Platform};
use bollard_buildkit_proto::google::protobuf::Timestamp;
use bollard_buildkit_proto::moby::buildkit::v1::control_server::Control;
use bollard_buildkit_proto::moby::buildkit::v1::types::{BuildkitVersion, WorkerRecord};
use bollard_buildkit_proto::moby::buildkit::v1::{
    BuildHistoryEvent, BuildHistoryRequest, BytesMessage, DiskUsageRequest, DiskUsageResponse, InfoRequest,
    InfoResponse, ListWorkersRequest, ListWorkersResponse, PruneRequest, SolveRequest, SolveResponse,
    StatusRequest, StatusResponse, UpdateBuildHistoryRequest, UpdateBuildHistoryResponse, UsageRecord,
};
use bollard_buildkit_proto::pb;
use futures::Stream;
use futures::stream;
use hyper_util::rt::TokioIo;
use tokio::io::AsyncWriteExt as _;
use tokio_util::io::ReaderStream;
use tonic::{Request, Response, Status, Streaming};

use super::BuildKit;
use super::job::Job;

/// Bytes that wait in a connection inside a call.
const TUNNEL: usize = 256 << 10;

type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The version of the interface that clients take their features from.
fn version() -> BuildkitVersion {
    BuildkitVersion {
        package: "github.com/moby/buildkit".to_owned(),
        version: "v0.26.0".to_owned(),
        revision: concat!("roadstead-", env!("CARGO_PKG_VERSION")).to_owned(),
        dockerfile_version: "1.20.0".to_owned(),
    }
}

/// This host, as a worker.
pub(super) fn worker(kit: &BuildKit) -> WorkerRecord {
    let platform = |one: Platform| pb::Platform {
        architecture: one.architecture,
        os: one.os,
        ..pb::Platform::default()
    };
    let labels = [
        ("org.mobyproject.buildkit.worker.executor", "roadstead"),
        // Clients take it for: images can be sent as files, and pushed from here.
        ("org.mobyproject.buildkit.worker.snapshotter", "overlayfs"),
    ];
    WorkerRecord {
        id: Digest::of(kit.engine.config().data_dir.to_string_lossy().as_bytes())
            .hex()
            .chars()
            .take(25)
            .collect(),
        labels: labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        platforms: Platform::runnable().into_iter().map(platform).collect(),
        buildkit_version: Some(version()),
        ..WorkerRecord::default()
    }
}

/// A build is over for all who follow it, however its call ends.
struct Ending(std::sync::Arc<Job>);

impl Drop for Ending {
    fn drop(&mut self) {
        self.0.end();
    }
}

#[tonic::async_trait]
impl Control for BuildKit {
    async fn info(&self, _: Request<InfoRequest>) -> Result<Response<InfoResponse>, Status> {
        Ok(Response::new(InfoResponse { buildkit_version: Some(version()) }))
    }

    async fn list_workers(
        &self,
        _: Request<ListWorkersRequest>,
    ) -> Result<Response<ListWorkersResponse>, Status> {
        Ok(Response::new(ListWorkersResponse { record: vec![worker(self)] }))
    }

    async fn solve(&self, request: Request<SolveRequest>) -> Result<Response<SolveResponse>, Status> {
        let request = request.into_inner();
        let (job, returned) = self.jobs.begin(&request);
        let _ending = Ending(std::sync::Arc::clone(&job));
        let name = match request.frontend.as_str() {
            // The client itself says what is to be done, and then that it is over.
            "" if request.definition.is_none() => {
                returned.await.map_err(|_| Status::cancelled("the client has gone"))??
            }
            "dockerfile.v0" => self.build(&job, &request.frontend_attrs).await?.0,
            other => {
                return Err(Status::unimplemented(format!(
                    "the frontend {other:?} is not here: there is dockerfile.v0"
                )));
            }
        };
        let exporter_response = match job.kept(&name) {
            Some(image) => self.export(&job, &image).await?,
            None => HashMap::new(),
        };
        Ok(Response::new(SolveResponse { exporter_response }))
    }

    type StatusStream = Answers<StatusResponse>;

    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<Self::StatusStream>, Status> {
        let job = self.jobs.find(&request.into_inner().r#ref).await?;
        let news = stream::unfold((job, 0), |(job, known)| async move {
            let news = job.after(known).await?;
            let known = known + news.len();
            Some((stream::iter(news.into_iter().map(Ok)), (job, known)))
        });
        Ok(Response::new(Box::pin(futures::StreamExt::flatten(news))))
    }

    async fn disk_usage(&self, _: Request<DiskUsageRequest>) -> Result<Response<DiskUsageResponse>, Status> {
        let steps = self.engine.images().cached_steps().await;
        let steps = steps.map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::new(DiskUsageResponse { record: steps.iter().map(usage).collect() }))
    }

    type PruneStream = Answers<UsageRecord>;

    async fn prune(&self, request: Request<PruneRequest>) -> Result<Response<Self::PruneStream>, Status> {
        let request = request.into_inner();
        let keep_bytes =
            u64::try_from(request.reserved_space.max(request.max_used_space)).unwrap_or_default();
        let age = u64::try_from(request.keep_duration / 1_000_000).unwrap_or_default();
        let now = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default();
        let unused_since_ms = (age > 0).then(|| now.saturating_sub(age));
        let gone = self.engine.prune_builds(CacheFilter { unused_since_ms, keep_bytes }).await;
        let gone = gone.map_err(|error| Status::internal(error.to_string()))?;
        let records: Vec<_> = gone.iter().map(|step| Ok(usage(step))).collect();
        Ok(Response::new(Box::pin(stream::iter(records))))
    }

    type SessionStream = Answers<BytesMessage>;

    /// As `POST /session`, for clients that speak HTTP/2 from the beginning.
    async fn session(
        &self,
        request: Request<Streaming<BytesMessage>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let said = |name: &str| request.metadata().get(name).and_then(|value| value.to_str().ok());
        let id = said("x-docker-expose-session-uuid").map(str::to_owned);
        let id =
            id.ok_or_else(|| Status::invalid_argument("a session needs its X-Docker-Expose-Session-Uuid"))?;
        let key = said("x-docker-expose-session-sharedkey").unwrap_or_default().to_owned();
        let (here, there) = tokio::io::duplex(TUNNEL);
        let (reader, mut writer) = tokio::io::split(there);
        let mut messages = request.into_inner();
        tokio::spawn(async move {
            while let Ok(Some(message)) = messages.message().await {
                if writer.write_all(&message.data).await.is_err() {
                    return;
                }
            }
            // What was on its way has arrived; whether the other side is still there changes nothing.
            let _ = writer.shutdown().await;
        });
        let sessions = self.sessions.clone();
        tokio::spawn(async move { sessions.open(id, key, TokioIo::new(here)).await });
        let answers = futures::StreamExt::map(ReaderStream::with_capacity(reader, TUNNEL), |piece| {
            let piece = piece.map_err(|error| Status::aborted(error.to_string()))?;
            Ok(BytesMessage { data: piece.to_vec() })
        });
        Ok(Response::new(Box::pin(answers)))
    }

    type ListenBuildHistoryStream = Answers<BuildHistoryEvent>;

    async fn listen_build_history(
        &self,
        _: Request<BuildHistoryRequest>,
    ) -> Result<Response<Self::ListenBuildHistoryStream>, Status> {
        // None is kept.
        Ok(Response::new(Box::pin(stream::empty())))
    }

    async fn update_build_history(
        &self,
        _: Request<UpdateBuildHistoryRequest>,
    ) -> Result<Response<UpdateBuildHistoryResponse>, Status> {
        Err(Status::unimplemented("no history of builds is kept"))
    }
}

fn usage((key, step): &(String, CachedStep)) -> UsageRecord {
    let time = |ms: u64| {
        let (seconds, rest) = (ms / 1000, ms % 1000 * 1_000_000);
        Some(Timestamp { seconds: i64::try_from(seconds).ok()?, nanos: i32::try_from(rest).ok()? })
    };
    let size = step.layer.as_ref().map_or(0, agent_engine::image::DraftLayer::size);
    UsageRecord {
        id: Digest::of(key.as_bytes()).hex().chars().take(25).collect(),
        size: i64::try_from(size).unwrap_or(i64::MAX),
        created_at: time(step.created_ms),
        last_used_at: time(step.used_ms),
        usage_count: i64::try_from(step.uses).unwrap_or(i64::MAX),
        description: step.what.clone(),
        record_type: "regular".to_owned(),
        ..UsageRecord::default()
    }
}
