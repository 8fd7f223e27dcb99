//! Streams the history of events, to people and to other controllers.

use std::time::Duration;

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_core::access::{Action, Kind, Object};
use controller_core::{State, Timestamp, UserRole};
use futures::StreamExt as _;
use proto::v1::event_feed_server::EventFeed;
use proto::v1::{self, FollowClusterEventsResponse as Page};
use proto::{Reply, Responses};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::Context;
use crate::events::{Filter, Position};

/// How often a quiet stream looks whether it has to end.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn follow(
    context: &Context,
    caller: Caller,
    request: v1::FollowClusterEventsRequest,
) -> Result<Responses<Page>, ApiError> {
    let is_admin = caller.user(&context.store.state()).is_none_or(|user| user.role == UserRole::Admin);
    let filter = Filter::of(&request, is_admin)?;
    let (sender, answers) = mpsc::channel(1);
    let context = context.clone();
    tokio::spawn(async move {
        let outcome = tokio::select! {
            outcome = send(&context, &caller, &request, &filter, &sender) => outcome,
            () = sender.closed() => Ok(()),
            () = context.closing.closed() => Err(ApiError::ShuttingDown),
        };
        if let Err(error) = outcome {
            // An error means that the reader is gone too.
            let _ = sender.send(Err(error.into())).await;
        }
    });
    Ok(Box::pin(ReceiverStream::new(answers)))
}

async fn send(
    context: &Context,
    caller: &Caller,
    request: &v1::FollowClusterEventsRequest,
    filter: &Filter,
    sender: &mpsc::Sender<Result<Page, Status>>,
) -> Result<(), ApiError> {
    let mut log = context.events.subscribe();
    let mut state = context.store.state();
    let version = state.version();
    let was_leading = context.store.status().leading;
    log.wait_for(|log| log.version() >= version).await.map(drop).map_err(|_| ApiError::ShuttingDown)?;
    let is_wanted =
        |state: &State, event: &v1::ClusterEvent| filter.matches(event) && is_visible(state, caller, event);
    let mut after = match request.after {
        Some(after) => after.into(),
        None if request.follow && request.since_ms.is_none() && request.tail.is_none() => {
            Position::end_of(version)
        }
        None => log.borrow().seek(request.since_ms(), request.tail, |event| is_wanted(&state, event)),
    };
    let mut has_caught_up = false;
    loop {
        // What happened just before the end is still on its way to the log.
        let is_over = request.until_ms.is_some_and(|until| clock() > Timestamp(until).plus(POLL_INTERVAL));
        let mut page = log.borrow_and_update().page(after, u64::MAX);
        after = page.position.unwrap_or_default().into();
        state = context.store.state();
        page.events.retain(|event| is_wanted(&state, event));
        let is_last = page.caught_up;
        if (!page.events.is_empty() || !has_caught_up) && sender.send(Ok(page)).await.is_err() {
            return Ok(());
        }
        if is_last {
            if !request.follow || is_over {
                return Ok(());
            }
            has_caught_up = true;
            let _ = timeout(POLL_INTERVAL, log.changed()).await;
        }
        // It may be cut off from the others, and would stay silent.
        if request.follow && was_leading && !context.store.status().leading {
            return Err(ApiError::NotLeading);
        }
    }
}

/// An event goes by the stack that it names, because its object may be gone. One about the cluster belongs to no stack.
fn is_visible(state: &State, caller: &Caller, event: &v1::ClusterEvent) -> bool {
    if caller.may(state, Action::Read, &Object::stack("")) {
        return true;
    }
    let by_name = || {
        Some(Object::named(
            state,
            Kind::parse(&event.r#type).filter(|kind| *kind != Kind::Service)?,
            &event.name,
        ))
    };
    let object = event.attributes.get("stack").map(|stack| Object::stack(stack)).or_else(by_name);
    object.is_some_and(|object| caller.may(state, Action::Read, &object))
}

#[tonic::async_trait]
impl EventFeed for Context {
    async fn copy_events(&self, request: Request<v1::CopyEventsRequest>) -> Reply<Responses<Page>> {
        let v1::CopyEventsRequest { after_version, until_version } = request.into_inner();
        let log = self.events.clone();
        if !log.borrow().covers(until_version) {
            return Err(Status::unavailable("this controller does not have those events"));
        }
        let first = log.borrow().page(Position::end_of(after_version), until_version);
        let pages = std::iter::successors(Some(first), move |page| {
            let after = page.position.filter(|_| !page.caught_up)?;
            Some(log.borrow().page(after.into(), until_version))
        });
        Ok(Response::new(futures::stream::iter(pages.map(Ok)).boxed()))
    }
}
