//! The gRPC service `Builds`: the build cache.

use agent_base::now_ms;
use agent_engine::content::Digest;
use agent_engine::image::{CacheFilter, CachedStep, DraftLayer};
use agent_node::error;
use proto::v1::builds_server::Builds;
use proto::{Reply, v1};
use tonic::Request;

use crate::{Api, traced};

#[tonic::async_trait]
impl Builds for Api {
    async fn list_build_cache(
        &self,
        request: Request<v1::ListBuildCacheRequest>,
    ) -> Reply<v1::ListBuildCacheResponse> {
        traced("ListBuildCache", request, async |_| {
            let steps = self.engine.images().cached_steps().await.map_err(|fault| error::pull(&fault))?;
            Ok(shown(&steps))
        })
        .await
    }

    async fn prune_build_cache(
        &self,
        request: Request<v1::PruneBuildCacheRequest>,
    ) -> Reply<v1::ListBuildCacheResponse> {
        traced("PruneBuildCache", request, async |request| {
            let unused_ms = request.unused_seconds.saturating_mul(1000);
            let unused_since_ms = (unused_ms > 0).then(|| now_ms().saturating_sub(unused_ms));
            let filter = CacheFilter { unused_since_ms, keep_bytes: request.keep_bytes };
            let gone = self.builder.prune(filter).await.map_err(|fault| error::engine(&fault))?;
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
