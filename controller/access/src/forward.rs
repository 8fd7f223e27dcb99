//! Calls that are meant for one node's agent and come to the controller: they
//! are passed on as they are, message for message, over the controller's own
//! connection to that node. Who may send them is decided by [`access`](crate::authorize),
//! before; what they mean is the agent's business.

mod build;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::cause::root_cause;
use controller_base::telemetry::current_traceparent;
use controller_ca::node_client::{Destination, NotConnected};
use controller_core::{Node, State, UserRole};
use http::header::{HeaderName, HeaderValue};
use proto::rules::Rpc;
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service, ServiceExt};

use crate::Context;

/// Metadata that names the node: its name, its id, or a unique beginning of the id.
pub(crate) const NODE: HeaderName = HeaderName::from_static("roadstead-node");

/// Metadata that tells the node of a caller who may enter containers, but none from which there is a way to their host.
const CONTAINERS_ONLY: HeaderName = HeaderName::from_static("roadstead-containers-only");

/// The gRPC service of an agent's builder.
pub(crate) const BUILDS: &str = "moby.buildkit.v1.Control";

/// Forwards the calls that are for a node, and lets the others through.
#[derive(Clone, Debug)]
pub struct ForwardLayer(pub Context);

impl<S> Layer<S> for ForwardLayer {
    type Service = Forward<S>;

    fn layer(&self, inner: S) -> Forward<S> {
        Forward { inner, context: self.0.clone() }
    }
}

/// See [`ForwardLayer`].
#[derive(Clone, Debug)]
pub struct Forward<S> {
    inner: S,
    context: Context,
}

type Answer<E> = Pin<Box<dyn Future<Output = Result<http::Response<Body>, E>> + Send>>;

impl<S> Service<http::Request<Body>> for Forward<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Answer<S::Error>;

    fn poll_ready(&mut self, context: &mut TaskContext<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let Some(rpc) = Rpc::find(request.uri().path()).filter(|rpc| rpc.is_forwarded_to_node()) else {
            return Box::pin(self.inner.call(request));
        };
        let context = self.context.clone();
        Box::pin(async move { Ok(forward(&context, rpc, request).await.unwrap_or_else(Status::into_http)) })
    }
}

async fn forward(
    context: &Context,
    rpc: &Rpc,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, Status> {
    let (mut parts, body) = request.into_parts();
    let caller = Caller::of(&parts.extensions)?;
    let node = target(&context.store.state(), &parts.headers)?;
    parts.headers.remove(NODE);
    if rpc.service() == BUILDS {
        build::restrict(caller.user(&context.store.state()), &node, &mut parts.headers)?;
    }
    let node = Destination::of(&node);
    let channel = context.nodes.channel(&node).map_err(ApiError::from)?;
    if is_kept_in_containers(&caller, &context.store.state()) {
        parts.headers.insert(CONTAINERS_ONLY, HeaderValue::from_static("1"));
    }
    // The node's spans belong below this call's.
    if let Some(trace) = current_traceparent().and_then(|trace| trace.parse().ok()) {
        parts.headers.insert("traceparent", trace);
    }
    let call = channel.oneshot(http::Request::from_parts(parts, body));
    let answer = context.closing.finish(call).await.ok_or(ApiError::ShuttingDown)?;
    answer.map_err(|error| {
        Status::unavailable(match NotConnected::among(&error) {
            // It names the node already.
            Some(why) => why.to_string(),
            None => format!("node {} does not answer: {}", node.name, root_cause(&error)),
        })
    })
}

/// Whether the caller is a user who is no administrator and was not allowed to enter all containers.
fn is_kept_in_containers(caller: &Caller, state: &State) -> bool {
    caller.user(state).is_some_and(|user| user.role < UserRole::Admin && !user.has_rule("exec"))
}

/// The node that a call is for.
pub(crate) fn target(state: &State, headers: &http::HeaderMap) -> Result<Arc<Node>, Status> {
    let name = headers.get(NODE).and_then(|name| name.to_str().ok()).ok_or_else(|| {
        Status::invalid_argument(format!("this call needs a node: name it in the metadata {NODE}"))
    })?;
    Ok(find(state, name)?)
}

/// The node with this name, or the only one whose ID begins so.
fn find(state: &State, name: &str) -> Result<Arc<Node>, ApiError> {
    let mut by_id = state.nodes().filter(|node| !name.is_empty() && node.id.to_string().starts_with(name));
    let unique = || by_id.next().filter(|_| by_id.next().is_none());
    let node = state.node_by_name(name).or_else(unique);
    node.cloned().ok_or_else(|| ApiError::unknown(state, "node", name))
}
