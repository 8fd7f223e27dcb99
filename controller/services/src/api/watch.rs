//! Watching a service: a snapshot now and after each change, and when time alone has made it converge; never more often
//! than every 50 ms. A slow reader gets fewer snapshots, never stale ones.

use std::time::Duration;

use controller_api::error::ApiError;
use controller_api::{convert, find};
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_core::{Convergence, ServiceId, State, Timestamp, convergence};
use proto::{Responses, v1};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::Instrument as _;

use super::service;
use crate::Context;

/// The shortest time between two snapshots.
const MERGE: Duration = Duration::from_millis(50);

type Sender = mpsc::Sender<Result<v1::WatchServiceResponse, Status>>;

/// Handles `Control/WatchService`.
pub fn open(
    context: &Context,
    caller: &Caller,
    request: &v1::WatchServiceRequest,
) -> Result<Responses<v1::WatchServiceResponse>, ApiError> {
    let id = find::service_id(&context.store.state(), &request.service)?;
    let (sender, answers) = mpsc::channel(1);
    let context = context.clone();
    let caller = caller.clone();
    let name = request.service.clone();
    let since = Timestamp(request.since_ms);
    let watch = async move {
        let end = tokio::select! {
            end = run(&context, &caller, id, &name, since, &sender) => end,
            () = context.closing.closed() => Some(ApiError::ShuttingDown),
            () = sender.closed() => None,
        };
        if let Some(error) = end {
            // An error means that the reader is gone too.
            let _ = sender.send(Err(error.into())).await;
        }
    };
    tokio::spawn(watch.in_current_span());
    Ok(Box::pin(ReceiverStream::new(answers)))
}

async fn run(
    context: &Context,
    caller: &Caller,
    id: ServiceId,
    name: &str,
    since: Timestamp,
    sender: &Sender,
) -> Option<ApiError> {
    let mut changes = context.store.changes();
    let mut sent = None;
    let mut again = None;
    loop {
        // The state is read only when there is room, so a snapshot is never old when it is read.
        let place = sender.reserve().await.ok()?;
        changes.borrow_and_update();
        let state = context.store.state();
        let touched = state.service_touched(&id);
        if touched.is_none() {
            return Some(ApiError::not_found("service", name));
        }
        if touched != sent {
            sent = touched;
            let (snapshot, until) = snapshot(&state, caller, id, since);
            place.send(Ok(snapshot));
            again = until;
            tokio::time::sleep(MERGE).await;
        } else {
            drop(place);
        }
        tokio::select! {
            changed = changes.changed() => if changed.is_err() {
                return Some(ApiError::ShuttingDown);
            },
            () = passed(again) => (sent, again) = (None, None),
        }
    }
}

/// Returns at that time.
async fn passed(at: Option<Timestamp>) {
    match at {
        Some(at) => tokio::time::sleep(at.since(clock())).await,
        None => std::future::pending().await,
    }
}

/// The service as it is, and when to look again though nothing changes.
fn snapshot(
    state: &State,
    caller: &Caller,
    id: ServiceId,
    since: Timestamp,
) -> (v1::WatchServiceResponse, Option<Timestamp>) {
    let now = clock();
    let mut until = None;
    let service = state.service(&id).map(|known| {
        let since = if since == Timestamp(0) { known.updated_at } else { since };
        let judged = convergence(state, known, since, now);
        if let Convergence::Waiting { until: at, .. } = &judged {
            until = *at;
        }
        v1::Service {
            convergence: Some(convert::convergence(judged)),
            ..service::shown(state, caller, known)
        }
    });
    let tasks = state.tasks_of_service(&id).map(|task| convert::task(state, task)).collect();
    (v1::WatchServiceResponse { service, tasks }, until)
}
