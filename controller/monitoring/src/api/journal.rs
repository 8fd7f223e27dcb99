//! Streams the cluster's events. A reader that falls behind by more than the journal holds loses the oldest.

use controller_api::error::ApiError;
use controller_consensus::store::{Store, settled};
use proto::{Responses, v1};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::Context;

/// Handles `Control/WatchEvents`.
pub fn open(context: &Context, request: v1::WatchEventsRequest) -> Responses<v1::WatchEventsResponse> {
    let (sender, answers) = mpsc::channel(1);
    let context = context.clone();
    tokio::spawn(async move {
        tokio::select! {
            _ = send(&context.store, request, &sender) => {}
            () = sender.closed() => {}
            () = context.closing.closed() => drop(sender.try_send(Err(ApiError::ShuttingDown.into()))),
        }
    });
    Box::pin(ReceiverStream::new(answers))
}

/// Ends when the reader or the store is gone.
async fn send(
    store: &Store,
    mut request: v1::WatchEventsRequest,
    sender: &mpsc::Sender<Result<v1::WatchEventsResponse, tonic::Status>>,
) -> Option<()> {
    let mut changes = store.changes();
    let mut response = store.journal().read(request);
    loop {
        request.after = Some(response.position);
        sender.send(Ok(response)).await.ok()?;
        response = store.journal().read(request);
        while response.events.is_empty() {
            settled(&mut changes).await.ok()?;
            response = store.journal().read(request);
        }
    }
}
