//! Keeps each call to the objects of its user. A call's guard checks the objects that its request names, and removes
//! those of others from its responses. A user of some stacks is refused every call that has no guard.
//!
//! This runs on the controller that answers or forwards the call, so it holds with agents of any version.

mod cluster;
mod containers;
mod guard;
mod hang_up;
mod scrub;
mod services;
mod volumes;

use std::task::{Context as TaskContext, Poll};

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_ca::node_client::Destination;
use controller_core::{ADMIN, State, User, UserRole};
use futures::future::{self, BoxFuture};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use proto::rpc::{Payload, frames};
use proto::rules::Rpc;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::{Layer, Service};

use self::guard::{Guard, Scope};
use self::hang_up::HangUp;
use crate::revoke::{self, Rights};
use crate::{Context, audit, forward};

/// As much as any service accepts from a user: a stack with its files.
const MAX_REQUEST_BYTES: usize = 16 << 20;
/// Before the objects of others are removed.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

fn guard(rpc: &Rpc) -> Option<Guard> {
    let call = rpc.path.rsplit('.').next()?;
    match rpc.service() {
        // The node restricts the build.
        forward::BUILDS => matches!(rpc.method(), "Solve" | "Session" | "Status").then(Guard::default),
        _ => [services::guard, volumes::guard, containers::guard, cluster::guard]
            .iter()
            .find_map(|table| table(call)),
    }
}

/// Whether a user of some stacks may make this call.
pub(crate) fn covers(rpc: &Rpc) -> bool {
    guard(rpc).is_some()
}

/// See the module. It also audits what users do on nodes, since it knows the container.
#[derive(Clone, Debug)]
pub struct ScopeLayer(pub Context);

impl<S> Layer<S> for ScopeLayer {
    type Service = Scoped<S>;

    fn layer(&self, inner: S) -> Scoped<S> {
        Scoped { inner, context: self.0.clone() }
    }
}

/// See [`ScopeLayer`].
#[derive(Clone, Debug)]
pub struct Scoped<S> {
    inner: S,
    context: Context,
}

impl<S> Service<http::Request<Body>> for Scoped<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>> + Clone + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<http::Response<Body>, S::Error>>;

    fn poll_ready(&mut self, context: &mut TaskContext<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let mut call = match Call::of(&self.context, &request) {
            Ok(Some(call)) => call,
            Ok(None) => return Box::pin(self.inner.call(request)),
            Err(status) => return Box::pin(future::ok(status.into_http())),
        };
        // The one that is ready goes with the call.
        let next = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, next);
        Box::pin(async move {
            let response = match call.admit(request).await {
                Ok(request) => inner.call(request).await?,
                Err(status) => status.into_http(),
            };
            Ok(call.filter(response))
        })
    }
}

/// A call that needs its guard, or an audit entry.
struct Call {
    context: Context,
    rpc: &'static Rpc,
    caller: Caller,
    guard: Guard,
    /// `None`: the guard has nothing to hide from this caller.
    user: Option<User>,
    /// The first message, whose names the user knows anyway.
    request: bytes::Bytes,
    /// The name of the node that it is for, and the connection to it.
    node: Option<(String, Channel)>,
    container: Option<proto::v1::Container>,
    rights: Option<Rights>,
}

impl Call {
    fn of(context: &Context, request: &http::Request<Body>) -> Result<Option<Self>, Status> {
        let Some((rpc, caller)) = Rpc::find(request.uri().path()).zip(request.extensions().get::<Caller>())
        else {
            return Ok(None);
        };
        let state = context.store.state();
        let user = (caller.id() != ADMIN).then(|| revoke::current(&state, caller)).transpose()?;
        let guard = match guard(rpc) {
            // The user was restricted while the call waited for the leader.
            None if user.is_some_and(|user| user.stacks.is_some()) => {
                return Err(Status::permission_denied("your permissions have changed"));
            }
            guard => guard.unwrap_or_default(),
        };
        let user = user.filter(|user| {
            user.stacks.is_some()
                || guard.hides_values && (user.is_restricted() || user.role == UserRole::Viewer)
        });
        if user.is_none() && !audit::acts_on_a_node(rpc) {
            return Ok(None);
        }
        let connect = || -> Result<_, Status> {
            let node = forward::target(&state, request.headers())?;
            Ok((node.name.clone(), context.nodes.channel(&Destination::of(&node)).map_err(ApiError::from)?))
        };
        Ok(Some(Self {
            context: context.clone(),
            rpc,
            caller: caller.clone(),
            guard,
            user: user.cloned(),
            request: bytes::Bytes::new(),
            node: rpc.is_forwarded_to_node().then(connect).transpose()?,
            container: None,
            rights: request.extensions().get().cloned(),
        }))
    }

    fn scope<'a>(&'a self, state: &'a State) -> Option<Scope<'a>> {
        let mut scope = Scope::new(state, self.user.as_ref()?, self.rpc, &self.request);
        scope.container = self.container.as_ref();
        Some(scope)
    }

    /// Checks the first message. A call that cannot be audited is not made.
    async fn admit(&mut self, request: http::Request<Body>) -> Result<http::Request<Body>, Status> {
        let (parts, mut body) = request.into_parts();
        let mut object = self.node.as_ref().map(|(name, _)| format!("node {name}")).unwrap_or_default();
        if self.guard.container.is_some() || self.guard.request.is_some() && self.user.is_some() {
            let mut rest = frames::of_request(body, MAX_REQUEST_BYTES);
            self.request = rest
                .message()
                .await?
                .ok_or_else(|| Status::invalid_argument("the request has no message"))?;
            let mut first: Box<dyn Payload> = Box::new(self.request.clone());
            let state = self.context.store.state();
            if let Some((check, scope)) = self.guard.request.as_ref().zip(self.scope(&state)) {
                first = check(&scope, self.request.clone())?;
            }
            if let Some(((action, field), (_, node))) = self.guard.container.as_ref().zip(self.node.as_ref())
                && let (Some(name), _) = field(self.request.clone(), String::new())?
            {
                let container =
                    containers::find(node.clone(), &name, self.scope(&state).as_ref(), *action).await?;
                object = format!(
                    "{object}, container {}{}",
                    container.name,
                    containers::command(self.rpc, &self.request)
                );
                // By the time that the node gets the call, the name could mean another container.
                (_, first) = field(
                    self.request.clone(),
                    if self.user.is_some() { container.id.clone() } else { name },
                )?;
                self.container = Some(container);
            }
            body = frames::request_body(
                stream::iter([Ok(first)]).chain(rest.map_ok(|frame| Box::new(frame) as _)).boxed(),
            );
        }
        if audit::acts_on_a_node(self.rpc) {
            audit::done(&self.context, self.caller.id(), &audit::action(self.rpc), &object).await?;
        }
        Ok(http::Request::from_parts(parts, body))
    }

    fn filter(self, response: http::Response<Body>) -> http::Response<Body> {
        if let Some(status) = Status::from_header_map(response.headers()) {
            return self.scrub(status).into_http();
        }
        let is_exec = self.rpc.path == "/roadstead.v1.Exec/Session";
        let mut hang_up = self
            .node
            .clone()
            .zip(self.rights.clone())
            .filter(|_| is_exec)
            .map(|((_, node), rights)| HangUp::new(node, rights));
        if self.user.is_none() && hang_up.is_none() {
            return response;
        }
        let mut edit = move |frame: Result<bytes::Bytes, Status>| {
            let frame = frame.map_err(|status| self.scrub(status))?;
            hang_up.iter_mut().for_each(|hang_up| hang_up.observe(&frame));
            match self.guard.response.as_ref().zip(self.scope(&self.context.store.state())) {
                Some((filter, scope)) => filter(&scope, frame),
                None => Ok(Some(Box::new(frame) as _)),
            }
        };
        response.map(|body| {
            let messages = frames::of_response(body, MAX_RESPONSE_BYTES)
                .filter_map(move |frame| future::ready(edit(frame).transpose()));
            frames::response_body(messages.boxed())
        })
    }

    fn scrub(&self, status: Status) -> Status {
        let state = self.context.store.state();
        let Some(scope) = self.scope(&state) else { return status };
        let mut message = status.message().to_owned();
        scope.scrub([&mut message]);
        Status::with_metadata(status.code(), message, status.metadata().clone())
    }
}
