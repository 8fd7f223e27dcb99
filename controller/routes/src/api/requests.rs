//! The Requests service: gathers the failed and slow requests of a service from all routers.

use std::cmp::Reverse;
use std::time::Duration;

use controller_api::error::ApiError;
use controller_api::find;
use controller_ca::node_client::Destination;
use controller_core::Node;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use proto::v1::node_requests_client::NodeRequestsClient;
use proto::v1::requests_server::Requests;
use proto::{Reply, v1};
use tonic::{Code, Request, Response, Status};

use crate::Context;

/// Of the failed ones, and of the slow ones.
const MAX_REQUESTS: usize = 50;
const MAX_ROUTE_BYTES: usize = 4096;
const MAX_RESPONSE_BYTES: usize = 512 << 10;
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

#[tonic::async_trait]
impl Requests for Context {
    async fn list_requests(
        &self,
        request: Request<v1::ListRequestsRequest>,
    ) -> Reply<v1::ListRequestsResponse> {
        let state = self.store.state();
        let mut request = request.into_inner();
        if request.route.len() > MAX_ROUTE_BYTES {
            return Err(Status::invalid_argument(format!("a route has at most {MAX_ROUTE_BYTES} bytes")));
        }
        let service = find::service(&state, &request.service)?;
        request.service.clone_from(&service.spec.name);
        let mut answers = FuturesUnordered::new();
        for node in state.nodes().filter(|node| state.is_router(&node.id)) {
            let answer = ask(self, node, request.clone());
            answers.push(async move { (&node.name, answer.await) });
        }
        let mut all = v1::ListRequestsResponse::default();
        while let Some((node, answer)) = answers.next().await {
            match answer {
                Ok(requests) => {
                    // A service that had this name before may have been somebody else's.
                    let own = requests.into_iter().filter(|request| request.at_ms >= service.created_at.0);
                    all.requests
                        .extend(own.map(|request| v1::RecordedRequest { node: node.clone(), ..request }));
                    keep_latest(&mut all.requests);
                }
                Err(status) => {
                    let is_old = status.code() == Code::Unimplemented;
                    let why = if is_old { "its agent keeps none; upgrade it" } else { status.message() };
                    all.warnings.push(format!("the requests of node {node} are left out: {why}"));
                }
            }
        }
        all.warnings.sort();
        Ok(Response::new(all))
    }
}

async fn ask(
    context: &Context,
    node: &Node,
    request: v1::ListRequestsRequest,
) -> Result<Vec<v1::RecordedRequest>, Status> {
    if !node.is_ready() {
        return Err(Status::unavailable("it is not ready"));
    }
    let channel = context.nodes.channel(&Destination::of(node)).map_err(ApiError::from)?;
    let mut client = NodeRequestsClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
    let answer = tokio::time::timeout(NODE_TIMEOUT, client.list_node_requests(request)).await;
    Ok(answer.map_err(|_| Status::deadline_exceeded("it did not answer in time"))??.into_inner().requests)
}

fn keep_latest(requests: &mut Vec<v1::RecordedRequest>) {
    requests.sort_by_key(|request| Reverse(request.at_ms));
    let mut failed = 0;
    let mut slow = 0;
    requests.retain(|request| {
        let count = if request.status >= 500 { &mut failed } else { &mut slow };
        *count += 1;
        *count <= MAX_REQUESTS
    });
}
