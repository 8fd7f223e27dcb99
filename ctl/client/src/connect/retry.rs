//! A channel to the cluster rather than to one controller. A call that certainly was not carried out is retried, through
//! another controller if need be, until a timeout. So a change of the leader costs time and causes no failure.
//!
//! A call that the cluster answers with `UNAVAILABLE` was not carried out. When the connection breaks during a call, that
//! is unknown, and only read-only calls are retried.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http_body_util::{BodyExt as _, Full};
use parking_lot::Mutex;
use proto::rules::Rpc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint, Error};
use tonic::{Code, Status};
use tower::{Service, ServiceExt as _};

/// How long a call is tried again: longer than an election takes.
const TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The next address is tried after this, while the ones before it still may answer.
const HEAD_START: Duration = Duration::from_millis(250);

/// A controller to dial, by its address.
pub(super) type Address = (String, Endpoint);

/// A channel that retries calls and fails over to other controllers.
#[derive(Debug, Clone)]
pub struct RetryChannel {
    addresses: Arc<[Address]>,
    channel: Arc<Mutex<Channel>>,
}

impl RetryChannel {
    /// Connects to the first controller that answers.
    pub(super) async fn connect(addresses: Vec<Address>) -> Result<Self, String> {
        let channel = first(&addresses).await?;
        Ok(Self { addresses: addresses.into(), channel: Arc::new(Mutex::new(channel)) })
    }

    /// Repeats calls on one channel, which finds a controller by itself.
    pub(super) fn over(channel: Channel) -> Self {
        Self { addresses: Arc::new([]), channel: Arc::new(Mutex::new(channel)) }
    }

    fn channel(&self) -> Channel {
        self.channel.lock().clone()
    }

    async fn call(self, request: http::Request<Body>) -> Result<http::Response<Body>, Error> {
        let (parts, body) = request.into_parts();
        let read_only = Rpc::find(parts.uri.path()).is_some_and(Rpc::is_read_only);
        // No call to the cluster streams its request, so the body can be buffered for a retry.
        let bytes = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let body = Body::new(Full::new(bytes.clone()));
            let answer = self.channel().oneshot(http::Request::from_parts(parts.clone(), body)).await;
            let retry = match &answer {
                Ok(answer) => {
                    Status::from_header_map(answer.headers()).is_some_and(|s| s.code() == Code::Unavailable)
                }
                Err(_) => read_only,
            };
            if !retry || Instant::now() > deadline {
                return answer;
            }
            sleep(RETRY_DELAY).await;
            // If no controller answers, the next try on the old channel reports why.
            if let Ok(channel) = first(&self.addresses).await {
                *self.channel.lock() = channel;
            }
        }
    }
}

/// The first controller that answers; the others get a head start each, so that one that is silent costs little.
pub(super) async fn first(addresses: &[Address]) -> Result<Channel, String> {
    let mut attempts = JoinSet::new();
    for (place, (address, endpoint)) in addresses.iter().cloned().enumerate() {
        attempts.spawn(async move {
            sleep(HEAD_START * u32::try_from(place).unwrap_or(0)).await;
            endpoint.connect().await.map_err(|error| format!("{address}: {}", super::root_cause(&error)))
        });
    }
    let mut reasons = Vec::new();
    while let Some(attempt) = attempts.join_next().await {
        match attempt {
            Ok(Ok(channel)) => return Ok(channel),
            Ok(Err(reason)) => reasons.push(reason),
            Err(error) => reasons.push(error.to_string()),
        }
    }
    Err(reasons.join("; "))
}

impl Service<http::Request<Body>> for RetryChannel {
    type Response = http::Response<Body>;
    type Error = Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Box::pin(self.clone().call(request))
    }
}
