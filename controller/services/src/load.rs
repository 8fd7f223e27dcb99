//! The Load service: the leader's queries go down to an agent, and its samples and wake-ups come up.

pub(crate) mod convert;

use std::collections::BTreeSet;

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_ca::identity::known_node;
use controller_core::{NodeId, steering};
use proto::v1::load_server::Load;
use proto::{Reply, Responses, Streaming, v1};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::Context;
use crate::steering::propose;

#[tonic::async_trait]
impl Load for Context {
    async fn report_load(
        &self,
        request: Request<Streaming<v1::LoadReport>>,
    ) -> Reply<Responses<v1::LoadQuery>> {
        let context = self.clone();
        let node = known_node(&context.store, request.extensions())?;
        if !context.store.status().leading {
            return Err(ApiError::NotLeading.into());
        }
        let (sender, queries) = mpsc::channel(1);
        tokio::spawn(async move {
            let mut status = context.store.status_changes();
            tokio::select! {
                () = take_reports(&context, node, request.into_inner()) => {}
                () = send_queries(&context, node, &sender) => {}
                () = context.closing.closed() => {}
                _ = status.wait_for(|status| !status.leading) => {}
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(queries))))
    }
}

async fn send_queries(context: &Context, node: NodeId, sender: &mpsc::Sender<Result<v1::LoadQuery, Status>>) {
    let mut queries = context.steering.queries();
    while queries.changed().await.is_ok() {
        if let Some(query) = queries.borrow_and_update().get(&node) {
            // An agent that has not taken the last one needs no other.
            let _ = sender.try_send(Ok(convert::load_query(query)));
        }
    }
}

/// Returns when the stream ends, or the node has been removed.
async fn take_reports(context: &Context, node: NodeId, mut reports: Streaming<v1::LoadReport>) {
    while let Ok(Some(report)) = reports.message().await {
        let state = context.store.state();
        if state.node(&node).is_none() {
            return;
        }
        if let Some(sample) = report.sample {
            context.steering.take(&state, node, convert::load_sample(sample));
        }
        let names: BTreeSet<&String> = report.wake.iter().collect();
        let wake_ups: Vec<_> =
            names.into_iter().filter_map(|name| steering::wake(&state, name, clock())).collect();
        propose(context, wake_ups).await;
    }
}
