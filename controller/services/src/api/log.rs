//! The logs of a service or a stack, from all nodes, as one stream in the order of time.
//!
//! Any node may have the logs of tasks that the State has forgotten, so all are asked. `query` decides what is read,
//! `feed` reads one node, `older_agent` one that has no archive, and `merge` orders their lines.

mod feed;
mod merge;
mod older_agent;
mod query;
mod stack_revision;

use std::collections::BTreeSet;
use std::sync::Arc;

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use proto::v1;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::Instrument as _;

use self::feed::Feed;
use self::query::Query;
use crate::Context;

/// Lines on their way to the caller; beyond them nodes are read no further.
const BUFFERED_LINES: usize = 256;

/// Lines and notices of one node.
type Batch = Vec<v1::ServiceLogsResponse>;
type Sender = mpsc::Sender<Result<v1::ServiceLogsResponse, Status>>;
pub(super) type Lines = BoxStream<'static, Result<v1::ServiceLogsResponse, Status>>;

/// Handles `Control/ServiceLogs`.
pub async fn open(
    context: &Context,
    caller: Caller,
    request: v1::ServiceLogsRequest,
) -> Result<Lines, Status> {
    let state = context.store.state();
    let query = Arc::new(Query::new(&state, &caller, request)?);
    let may_not_exist = query.not_found.is_some();
    let (sender, answers) = mpsc::channel(BUFFERED_LINES);
    let context = context.clone();
    let serve = async move {
        let result = tokio::select! {
            biased;
            () = context.closing.closed() => Err(ApiError::ShuttingDown.into()),
            () = sender.closed() => Ok(()),
            result = read(&context, &query, &sender) => result,
        };
        if let Err(status) = result {
            // An error means that the caller is gone.
            let _ = sender.send(Err(status)).await;
        }
    };
    tokio::spawn(serve.in_current_span());
    let mut answers = Box::pin(ReceiverStream::new(answers));
    // A name that no node knows either fails the call itself, not its stream.
    let first = if may_not_exist { answers.next().await.transpose()? } else { None };
    Ok(stream::iter(first.map(Ok)).chain(answers).boxed())
}

async fn read(context: &Context, query: &Arc<Query>, sender: &Sender) -> Result<(), Status> {
    let (live, live_batches) = mpsc::channel(1);
    let mut asked: BTreeSet<_> = query.nodes(&context.store.state()).collect();
    let mut feeds = JoinSet::new();
    let mut past_batches = Vec::new();
    for node in &asked {
        let (past, batches) = mpsc::channel(1);
        past_batches.push(batches);
        feeds.spawn(Feed::new(context, query, *node, Some(past), live.clone()).run().in_current_span());
    }
    merge::past(past_batches, sender).await;

    if !query.request.follow {
        let mut tasks = 0;
        while let Some(ended) = feeds.join_next().await {
            tasks = ended.map_err(|error| Status::internal(error.to_string()))??.max(tasks);
        }
        if let Some(status) = query.not_found.as_ref().filter(|_| tasks == 0) {
            return Err(status.clone());
        }
    }
    if query.request.notices {
        // An error means that the caller is gone.
        let _ = sender.send(Ok(v1::ServiceLogsResponse { caught_up: true, ..Default::default() })).await;
    }

    let ask_joining_nodes = async {
        while query.goes_on(&context.store.state()) {
            for node in query.nodes(&context.store.state()).filter(|node| asked.insert(*node)) {
                feeds.spawn(Feed::new(context, query, node, None, live.clone()).run().in_current_span());
            }
            tokio::time::sleep(feed::CHECK_INTERVAL).await;
        }
        drop(live);
    };
    tokio::join!(ask_joining_nodes, merge::live(live_batches, sender));
    Ok(())
}
