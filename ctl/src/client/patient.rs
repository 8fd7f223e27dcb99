//! A connection to the cluster rather than to one controller: a call that certainly was not carried out is made again,
//! through another controller if need be, until its time is up. So a change of the leader costs time and no failure.
//!
//! What the cluster answers with `UNAVAILABLE` was not done. When the connection breaks in the middle, nobody knows;
//! only questions are asked again then.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http_body_util::{BodyExt as _, Full};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint, Error};
use tonic::{Code, Status};
use tower::{Service, ServiceExt as _};

/// How long a call is tried again: longer than an election takes.
const TIMEOUT: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(200);
/// The next address is tried after this, while the ones before it still may answer.
const HEAD_START: Duration = Duration::from_millis(250);

/// A controller to dial, by its address.
pub(super) type Target = (String, Endpoint);

/// See the module.
#[derive(Debug, Clone)]
pub struct Patient {
    targets: Arc<[Target]>,
    channel: Arc<Mutex<Channel>>,
}

impl Patient {
    /// Connects to the first controller that answers.
    pub(super) async fn connect(targets: Vec<Target>) -> Result<Self, String> {
        let channel = first(&targets).await?;
        Ok(Self { targets: targets.into(), channel: Arc::new(Mutex::new(channel)) })
    }

    /// Repeats calls on one channel, which finds a controller by itself.
    pub(super) fn over(channel: Channel) -> Self {
        Self { targets: Arc::new([]), channel: Arc::new(Mutex::new(channel)) }
    }

    fn channel(&self) -> Channel {
        self.channel.lock().clone()
    }

    async fn call(self, request: http::Request<Body>) -> Result<http::Response<Body>, Error> {
        let (parts, body) = request.into_parts();
        let question = parts.uri.path().rsplit('/').next().is_some_and(is_question);
        // Of these calls none sends more than one message; one that breaks off has nothing to repeat.
        let bytes = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
        let until = Instant::now() + TIMEOUT;
        loop {
            let body = Body::new(Full::new(bytes.clone()));
            let answer = self.channel().oneshot(http::Request::from_parts(parts.clone(), body)).await;
            let again = match &answer {
                Ok(answer) => {
                    Status::from_header_map(answer.headers()).is_some_and(|s| s.code() == Code::Unavailable)
                }
                Err(_) => question,
            };
            if !again || Instant::now() > until {
                return answer;
            }
            sleep(PAUSE).await;
            // Without one that answers the old connection says why.
            if let Ok(channel) = first(&self.targets).await {
                *self.channel.lock() = channel;
            }
        }
    }
}

fn is_question(method: &str) -> bool {
    ["Get", "List", "Watch", "Inspect"].iter().any(|verb| method.starts_with(verb))
}

/// The first controller that answers; the others get a head start each, so that one that is silent costs little.
pub(super) async fn first(targets: &[Target]) -> Result<Channel, String> {
    let mut attempts = JoinSet::new();
    for (place, (address, endpoint)) in targets.iter().cloned().enumerate() {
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

impl Service<http::Request<Body>> for Patient {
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
