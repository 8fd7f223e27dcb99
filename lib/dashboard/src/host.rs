//! What the program that serves the dashboard supplies: its address, logins, and each user's connection.

use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{BoxFuture, TryFutureExt as _};
use http::{HeaderMap, HeaderValue, Request, Response};
use tonic::Status;
use tonic::body::Body;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Service, ServiceExt as _};

/// For a response to begin. It is longer than an election takes.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Where browsers reach the dashboard.
#[derive(Debug, Clone)]
pub struct Site {
    /// As browsers send it, in lower case and without a default port: `https://dashboard.example.com:8443`. Requests with
    /// another `Host` or `Origin` are refused. With `https`, the cookie is `Secure`.
    pub origin: String,
    /// The command that gives a new login link, for the page that says that one is needed.
    pub login_command: String,
}

/// Logs browsers in, and knows who they are.
#[tonic::async_trait]
pub trait Sessions: Send + Sync + 'static {
    /// Exchanges the one-use code of a link, `ORIGIN/login#CODE`, for a cookie's value, of URL-safe characters.
    async fn log_in(&self, code: &str) -> Result<String, Status>;

    /// The connection of the user with that cookie; `None` if it is not valid, or no longer. It must be cheap: it is
    /// called for each request, and each second for each open WebSocket.
    async fn connect(&self, cookie: &str) -> Option<Connection>;

    /// Makes a cookie invalid, wherever there are copies of it.
    async fn log_out(&self, cookie: &str) -> Result<(), Status>;

    /// The names of the providers of single sign-on.
    fn providers(&self) -> Vec<String> {
        Vec::new()
    }

    /// Begins a login at one of them.
    async fn begin_sign_on(
        &self,
        _: proto::v1::BeginLoginRequest,
    ) -> Result<proto::v1::BeginLoginResponse, Status> {
        Err(Status::not_found("this dashboard has no single sign-on"))
    }

    /// Exchanges the provider's answer for a cookie's value.
    async fn finish_sign_on(&self, _: proto::v1::LogInRequest) -> Result<String, Status> {
        Err(Status::not_found("this dashboard has no single sign-on"))
    }
}

/// What one user sees, under that user's own role.
#[derive(Debug, Clone)]
pub struct Connection {
    /// The name of the context or cluster, which every page shows.
    pub name: String,
    /// How the commands that pages show begin: `ctl`, or `ctl --context prod`.
    pub ctl: String,
    /// Reaches the controllers, and nodes by the metadata `roadstead-node`.
    pub cluster: Option<Transport>,
    /// The agent that is reached without a controller.
    pub engine: Option<Engine>,
}

/// The agent of one host.
#[derive(Debug, Clone)]
pub struct Engine {
    /// Reaches it.
    pub transport: Transport,
    /// The host name or address at which a browser reaches the published ports of its containers.
    pub address: String,
}

/// Carries gRPC calls.
#[derive(Debug, Clone)]
pub struct Transport {
    service: BoxCloneSyncService<Request<Body>, Response<Body>, Status>,
    metadata: HeaderMap,
    timeout: Duration,
}

impl Transport {
    /// Wraps a channel, or the services of a server in the same process.
    pub fn new<S, B>(service: S) -> Self
    where
        S: Service<Request<Body>, Response = Response<B>> + Clone + Send + Sync + 'static,
        S::Future: Send + 'static,
        S::Error: Into<BoxError>,
        B: tonic::codegen::Body<Data = bytes::Bytes> + Send + 'static,
        B::Error: Into<BoxError>,
    {
        let service = service
            .map_response(|response: Response<B>| response.map(Body::new))
            .map_err(|error: S::Error| unavailable(&*error.into()));
        Self { service: BoxCloneSyncService::new(service), metadata: HeaderMap::new(), timeout: TIMEOUT }
    }

    /// One whose calls all fail with this status.
    pub(crate) fn failing(status: Status) -> Self {
        Self::new(tower::service_fn(move |_| {
            std::future::ready(Ok::<_, Status>(status.clone().into_http::<Body>()))
        }))
    }

    pub(crate) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// The same, with one more entry in the metadata of each call.
    pub(crate) fn with(mut self, key: &'static str, value: HeaderValue) -> Self {
        self.metadata.insert(key, value);
        self
    }
}

/// The innermost cause says what happened; the outer ones say "transport error".
fn unavailable(error: &(dyn std::error::Error + 'static)) -> Status {
    error.source().map_or_else(|| Status::unavailable(error.to_string()), unavailable)
}

impl Service<Request<Body>> for Transport {
    type Response = Response<Body>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Response<Body>, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        request.headers_mut().extend(self.metadata.clone());
        let seconds = self.timeout.as_secs();
        let late = move |_| Err(Status::deadline_exceeded(format!("no answer within {seconds} seconds")));
        let call = tokio::time::timeout(self.timeout, self.service.clone().oneshot(request));
        Box::pin(call.unwrap_or_else(late))
    }
}
