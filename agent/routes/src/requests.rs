//! The gRPC service `NodeRequests`: the failed and slow requests that this host's router has kept.

use agent_router::{Client, RecordedRequest};
use proto::v1::node_requests_server::NodeRequests;
use proto::{Reply, v1};
use tonic::{Request, Response, Status};

/// Asks the router of this client.
#[derive(Clone, Debug)]
pub struct RequestsApi(pub Client);

#[tonic::async_trait]
impl NodeRequests for RequestsApi {
    async fn list_node_requests(
        &self,
        request: Request<v1::ListRequestsRequest>,
    ) -> Reply<v1::ListRequestsResponse> {
        let v1::ListRequestsRequest { service, route } = request.into_inner();
        let kept =
            self.0.recent(service, route).await.map_err(|error| Status::unavailable(error.to_string()))?;
        let requests = kept.into_iter().map(to_wire).collect();
        Ok(Response::new(v1::ListRequestsResponse { requests, warnings: Vec::new() }))
    }
}

fn to_wire(request: RecordedRequest) -> v1::RecordedRequest {
    let RecordedRequest { at_ms, route, method, path, status, duration_ms, reason } = request;
    v1::RecordedRequest {
        at_ms,
        route,
        method,
        path,
        status: status.into(),
        duration_ms,
        reason,
        node: String::new(),
    }
}
