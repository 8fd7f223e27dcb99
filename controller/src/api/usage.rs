//! The services Usage and UsageFeed, and the client with which a controller calls them on another.

use std::time::Duration;

use controller_api::error::ApiError;
use controller_api::find;
use controller_ca::node_client::Destination;
use controller_core::{Controller, SpecError};
use futures::StreamExt as _;
use proto::v1::usage_client::UsageClient;
use proto::v1::usage_feed_client::UsageFeedClient;
use proto::v1::usage_feed_server::UsageFeed;
use proto::v1::usage_server::Usage;
use proto::{Reply, Responses, Streaming, v1};
use tonic::metadata::MetadataValue;
use tonic::service::Routes;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::context::Context;

const PEER_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_FEED_MESSAGE_BYTES: usize = 32 << 20;

/// Adds both services to `routes`.
pub(crate) fn add_to(routes: Routes, context: &Context) -> Routes {
    proto::routes(
        routes,
        [
            v1::usage_server::service(UsageApi(context.clone())),
            v1::usage_feed_server::service(UsageApi(context.clone())),
        ],
    )
}

struct UsageApi(Context);

fn known_kind(kind: i32) -> Result<v1::UsageKind, ApiError> {
    let rule = "is not known to this controller; upgrade it";
    kind.try_into().map_err(|_| SpecError { field: "kind".into(), rule: rule.into() }.into())
}

#[tonic::async_trait]
impl Usage for UsageApi {
    async fn list_usage(&self, request: Request<v1::ListUsageRequest>) -> Reply<v1::ListUsageResponse> {
        let v1::ListUsageRequest { kind, service } = request.into_inner();
        let state = self.0.store.state();
        let service = (!service.is_empty()).then(|| find::service_id(&state, &service)).transpose()?;
        Ok(Response::new(v1::ListUsageResponse {
            usages: self.0.usage.list(&state, known_kind(kind)?, service),
        }))
    }

    async fn get_usage_history(
        &self,
        request: Request<v1::GetUsageHistoryRequest>,
    ) -> Reply<v1::GetUsageHistoryResponse> {
        known_kind(request.get_ref().kind)?;
        Ok(Response::new(self.0.usage.history(request.into_inner()).await?))
    }
}

#[tonic::async_trait]
impl UsageFeed for UsageApi {
    async fn follow_usage(
        &self,
        _: Request<v1::FollowUsageRequest>,
    ) -> Reply<Responses<v1::FollowUsageResponse>> {
        let closing = self.0.closing.clone();
        let mut status = self.0.store.status_changes();
        let end = async move {
            tokio::select! {
                _ = status.wait_for(|status| status.leader != Some(status.id)) => {}
                () = closing.closed() => {}
            }
        };
        Ok(Response::new(self.0.usage.feed().map(Ok).take_until(end).boxed()))
    }
}

/// Why a call of another controller failed.
pub(crate) type PeerError = Status;

/// Another controller.
#[derive(Debug)]
pub(crate) struct Peer(Channel);

impl Peer {
    pub(crate) fn new(context: &Context, controller: &Controller) -> Result<Self, ApiError> {
        Ok(Self(context.controllers.channel(&Destination::of_controller(controller))?))
    }

    pub(crate) async fn follow(self) -> Result<Streaming<v1::FollowUsageResponse>, PeerError> {
        let mut client = UsageFeedClient::new(self.0).max_decoding_message_size(MAX_FEED_MESSAGE_BYTES);
        Ok(client.follow_usage(v1::FollowUsageRequest {}).await?.into_inner())
    }

    /// From its own files, also if it does not lead.
    pub(crate) async fn history(
        &self,
        request: v1::GetUsageHistoryRequest,
    ) -> Result<v1::GetUsageHistoryResponse, PeerError> {
        let mut request = Request::new(request);
        request.metadata_mut().insert("roadstead-stale", MetadataValue::from_static("1"));
        request.set_timeout(PEER_TIMEOUT);
        Ok(UsageClient::new(self.0.clone()).get_usage_history(request).await?.into_inner())
    }
}
