//! The services Usage and UsageFeed.

use controller_api::error::ApiError;
use controller_api::find;
use controller_core::SpecError;
use futures::StreamExt as _;
use proto::v1::usage_feed_server::UsageFeed;
use proto::v1::usage_server::Usage;
use proto::{Reply, Responses, v1};
use tonic::{Request, Response};

use crate::Context;

fn known_kind(kind: i32) -> Result<v1::UsageKind, ApiError> {
    let rule = "is not known to this controller; upgrade it";
    kind.try_into().map_err(|_| SpecError { field: "kind".into(), rule: rule.into() }.into())
}

#[tonic::async_trait]
impl Usage for Context {
    async fn list_usage(&self, request: Request<v1::ListUsageRequest>) -> Reply<v1::ListUsageResponse> {
        let v1::ListUsageRequest { kind, service } = request.into_inner();
        let state = self.store.state();
        let service = (!service.is_empty()).then(|| find::service_id(&state, &service)).transpose()?;
        Ok(Response::new(v1::ListUsageResponse {
            usages: self.usage.list(&state, known_kind(kind)?, service),
        }))
    }

    async fn get_usage_history(
        &self,
        request: Request<v1::GetUsageHistoryRequest>,
    ) -> Reply<v1::GetUsageHistoryResponse> {
        known_kind(request.get_ref().kind)?;
        Ok(Response::new(self.usage.history(request.into_inner()).await?))
    }
}

#[tonic::async_trait]
impl UsageFeed for Context {
    async fn follow_usage(
        &self,
        _: Request<v1::FollowUsageRequest>,
    ) -> Reply<Responses<v1::FollowUsageResponse>> {
        let closing = self.closing.clone();
        let mut status = self.store.status_changes();
        let end = async move {
            tokio::select! {
                _ = status.wait_for(|status| status.leader != Some(status.id)) => {}
                () = closing.closed() => {}
            }
        };
        Ok(Response::new(self.usage.feed().map(Ok).take_until(end).boxed()))
    }
}
