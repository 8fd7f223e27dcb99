//! The service `Control`.

use agent_engine::content::Digest;
use agent_engine::image::{CacheFilter, CachedStep};
use buildkit::control::control_server::Control;
use buildkit::control::{
    BuildHistoryEvent, BuildHistoryRequest, BytesMessage, DiskUsageRequest, DiskUsageResponse, InfoRequest,
    InfoResponse, ListWorkersRequest, ListWorkersResponse, PruneRequest, SolveRequest, SolveResponse,
    StatusRequest, StatusResponse, UpdateBuildHistoryRequest, UpdateBuildHistoryResponse, UsageRecord,
};
use buildkit::{Replies, Timestamp, header};
use futures::{StreamExt as _, stream};
use tonic::{Request, Response, Status, Streaming};

use super::records;
use crate::builder::Builder;
use crate::capabilities::{version, worker};
use crate::error::Error;
use crate::operator::{self, Operator};

#[tonic::async_trait]
impl Control for Builder {
    async fn info(&self, _: Request<InfoRequest>) -> Result<Response<InfoResponse>, Status> {
        Ok(InfoResponse { buildkit_version: Some(version()) }.into())
    }

    async fn list_workers(
        &self,
        _: Request<ListWorkersRequest>,
    ) -> Result<Response<ListWorkersResponse>, Status> {
        Ok(ListWorkersResponse { record: vec![worker(&self.0.worker.engine)] }.into())
    }

    async fn solve(&self, request: Request<SolveRequest>) -> Result<Response<SolveResponse>, Status> {
        let operator = Operator::of(request.metadata());
        let mut request = request.into_inner();
        if let Some(operator) = &operator {
            operator.restrict(&mut request)?;
        }
        Ok(SolveResponse { exporter_response: self.build_for(operator, request).await? }.into())
    }

    type StatusStream = Replies<StatusResponse>;

    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<Self::StatusStream>, Status> {
        self.progress(&request.into_inner().r#ref).await.map(Response::new)
    }

    async fn disk_usage(&self, _: Request<DiskUsageRequest>) -> Result<Response<DiskUsageResponse>, Status> {
        let steps = self.0.worker.engine.images().cached_steps().await.map_err(Error::from)?;
        Ok(DiskUsageResponse { record: steps.iter().map(|(key, step)| usage(key, step)).collect() }.into())
    }

    type PruneStream = Replies<UsageRecord>;

    async fn prune(&self, request: Request<PruneRequest>) -> Result<Response<Self::PruneStream>, Status> {
        let request = request.into_inner();
        // To ignore a condition would remove more than was asked for.
        if request.min_free_space > 0 || request.filter.iter().any(|filter| !filter.is_empty()) {
            return Err(Status::invalid_argument(
                "the build cache can only be pruned with --filter until=AGE or --max-used-space",
            ));
        }
        let keep_bytes =
            u64::try_from(request.reserved_space.max(request.max_used_space)).unwrap_or_default();
        let age = u64::try_from(request.keep_duration / 1_000_000).unwrap_or_default();
        let unused_since_ms = (age > 0).then(|| wall_clock::now_ms().saturating_sub(age));
        let gone = self.prune(CacheFilter { unused_since_ms, keep_bytes }).await.map_err(Error::from)?;
        Ok(stream::iter(gone).map(|(key, step)| Ok(usage(&key, &step))).boxed().into())
    }

    type SessionStream = Replies<BytesMessage>;

    async fn session(
        &self,
        request: Request<Streaming<BytesMessage>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let [id, shared_key] = [header::SESSION, header::SHARED_KEY]
            .map(|name| buildkit::text(request.metadata(), name).to_owned());
        // It names the copy of the client's directory that is kept for the next build.
        let operator = Operator::of(request.metadata()).filter(|_| !shared_key.is_empty());
        let shared_key = operator::scoped(operator.as_ref(), &shared_key);
        let mut replies = stream::empty().boxed();
        self.0.worker.sessions.open(id, shared_key, |ours| {
            let (reader, writer) = tokio::io::split(ours);
            replies = buildkit::outgoing(reader).map(|data| Ok(BytesMessage { data })).boxed();
            buildkit::incoming(request.into_inner(), |message| message.data, writer)
        });
        Ok(replies.into())
    }

    type ListenBuildHistoryStream = Replies<BuildHistoryEvent>;

    async fn listen_build_history(
        &self,
        request: Request<BuildHistoryRequest>,
    ) -> Result<Response<Self::ListenBuildHistoryStream>, Status> {
        Ok(records::listen(self, request.into_inner()).into())
    }

    async fn update_build_history(
        &self,
        request: Request<UpdateBuildHistoryRequest>,
    ) -> Result<Response<UpdateBuildHistoryResponse>, Status> {
        let request = request.into_inner();
        let history = &self.0.history;
        let mut entry =
            history.get(&request.r#ref).ok_or_else(|| Status::not_found("no such build record"))?;
        if request.delete {
            history.remove(&request.r#ref);
        } else if !request.finalize {
            entry.record.pinned = request.pinned;
            history.update(&entry)?;
        }
        Ok(UpdateBuildHistoryResponse {}.into())
    }
}

/// A cached step as `buildx du` and `builder prune` show it.
fn usage(key: &str, step: &CachedStep) -> UsageRecord {
    let time = |ms: u64| {
        let seconds = ms / 1000;
        let rest = ms % 1000 * 1_000_000;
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
