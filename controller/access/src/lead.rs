//! Any controller answers any call: what the leader has to do is passed on to it, as HTTP, with the caller's name in a
//! header ([`super::caller`]). The leader makes sure that it still leads before it answers a question, so that nobody
//! reads what is out of date; with the metadata `roadstead-stale` any controller answers from what it knows.
//!
//! `UNAVAILABLE` promises that nothing was done: the caller may try again. When the connection to the leader breaks in
//! the middle of a call, the answer is `UNKNOWN`.

use std::pin::Pin;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use controller_api::error::ApiError;
use controller_base::cause::root_cause;
use controller_base::telemetry::current_traceparent;
use controller_ca::node_client::{Destination, NotConnected};
use http::HeaderName;
use proto::rules::{Consistency, Rpc};
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service, ServiceExt as _};

use super::caller::{Forwarded, state_caller};
use crate::Context;

/// Metadata of a caller that is content with what any controller knows.
const STALE: HeaderName = HeaderName::from_static("roadstead-stale");
/// How long a call waits while a leader is elected.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// Forwards calls to the leader, as their declared consistency requires.
#[derive(Clone, Debug)]
pub struct LeadLayer(pub Context);

impl<S> Layer<S> for LeadLayer {
    type Service = Lead<S>;

    fn layer(&self, inner: S) -> Lead<S> {
        Lead { inner, context: self.0.clone() }
    }
}

/// See [`LeadLayer`].
#[derive(Clone, Debug)]
pub struct Lead<S> {
    inner: S,
    context: Context,
}

type Answer<E> = Pin<Box<dyn Future<Output = Result<http::Response<Body>, E>> + Send>>;

impl<S> Service<http::Request<Body>> for Lead<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>> + Clone + Send + 'static,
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
        let consistency = Rpc::find(request.uri().path()).map_or(Consistency::Leader, |rpc| rpc.consistency);
        let accepts_stale = request.headers().contains_key(STALE);
        let is_answered_here = match consistency {
            Consistency::Local => true,
            Consistency::Linearizable | Consistency::PreferLeader => accepts_stale,
            Consistency::LeaderView => accepts_stale && self.context.store.status().leader.is_none(),
            Consistency::Leader | Consistency::Unspecified => false,
        };
        let works_without_leader = matches!(consistency, Consistency::PreferLeader | Consistency::LeaderView);
        if is_answered_here {
            return Box::pin(self.inner.call(request));
        }
        let context = self.context.clone();
        // The one that is ready goes with the call.
        let next = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, next);
        Box::pin(async move {
            match find_leader(&context, consistency, request.extensions().get::<Forwarded>().is_some()).await
            {
                Ok(None) => inner.call(request).await,
                Ok(Some(leader)) => {
                    Ok(forward(&context, &leader, request).await.unwrap_or_else(Status::into_http))
                }
                Err(ApiError::NoLeader) if works_without_leader => inner.call(request).await,
                Err(error) => Ok(Status::from(error).into_http()),
            }
        })
    }
}

/// Who is to serve the call: this controller (`None`), or the leader.
async fn find_leader(
    context: &Context,
    consistency: Consistency,
    forwarded: bool,
) -> Result<Option<Destination>, ApiError> {
    let mut status = context.store.status_changes();
    let decided = async {
        loop {
            let now = *status.borrow_and_update();
            if now.leading && (consistency == Consistency::Leader || context.store.read().await) {
                return Ok(None);
            }
            if forwarded && !now.leading {
                // Not further: two that take each other for the leader would pass it on for ever.
                return Err(ApiError::NotLeading);
            }
            let state = context.store.state();
            let leader = now.leader.filter(|leader| *leader != now.id);
            if let Some(leader) = leader.and_then(|leader| state.controller(leader)) {
                return Ok(Some(Destination::of_controller(leader)));
            }
            if status.changed().await.is_err() {
                return Err(ApiError::ShuttingDown);
            }
        }
    };
    timeout(ELECTION_TIMEOUT, decided).await.unwrap_or(Err(ApiError::NoLeader))
}

async fn forward(
    context: &Context,
    leader: &Destination,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, Status> {
    let (mut parts, body) = request.into_parts();
    state_caller(&mut parts);
    let channel = context.controllers.channel(leader).map_err(ApiError::from)?;
    // The leader's spans belong below this call's.
    if let Some(trace) = current_traceparent().and_then(|trace| trace.parse().ok()) {
        parts.headers.insert("traceparent", trace);
    }
    let call = channel.oneshot(http::Request::from_parts(parts, body));
    match context.closing.finish(call).await {
        Some(answer) => answer.map_err(|error| broken(&error)),
        None => Err(Status::unknown("the controller that was asked is shutting down")),
    }
}

fn broken(error: &(dyn std::error::Error + 'static)) -> Status {
    match NotConnected::among(error) {
        Some(why) => Status::unavailable(why.to_string()),
        None => Status::unknown(format!("the connection to the leader broke: {}", root_cause(error))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_never_arrived_may_be_tried_again() {
        let refused = std::io::Error::other(NotConnected("refused".to_owned()));
        assert_eq!(broken(&refused).code(), tonic::Code::Unavailable);
        let reset = std::io::Error::from(std::io::ErrorKind::ConnectionReset);
        assert_eq!(broken(&reset).code(), tonic::Code::Unknown);
    }
}
