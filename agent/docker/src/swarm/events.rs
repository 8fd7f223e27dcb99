//! Follows the cluster's events for one client of `/events`, across changes of leader. A host that is no manager yet starts
//! to get them when it becomes one.

use std::time::Duration;

use futures::{Stream, StreamExt as _, stream};
use proto::{Streaming, v1};
use tonic::Status;

use crate::cluster::{Cluster, call};
use crate::error::ApiError;

const MIN_RETRY_DELAY: Duration = Duration::from_millis(250);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);

pub(crate) struct Follower {
    cluster: Cluster,
    request: v1::WatchEventsRequest,
    /// The membership that the position in `request` belongs to.
    node_id: String,
    responses: Option<Streaming<v1::WatchEventsResponse>>,
}

impl Follower {
    /// Subscribes, and answers the past events since `since_ns`. If no controller answers soon, they come later.
    pub(crate) async fn open(cluster: Cluster, since_ns: Option<u64>, now_ns: u64) -> (Self, Vec<v1::Event>) {
        let request = v1::WatchEventsRequest { since_ns, after: None };
        let mut follower =
            Self { cluster: cluster.clone(), request, node_id: String::new(), responses: None };
        let past = cluster.best_effort(follower.receive()).await.unwrap_or_default();
        follower.request.since_ns.get_or_insert(now_ns);
        (follower, past)
    }

    async fn receive(&mut self) -> Result<Vec<v1::Event>, ApiError> {
        let mut responses = match self.responses.take() {
            Some(responses) => responses,
            None => self.subscribe().await?,
        };
        let response =
            responses.message().await?.ok_or_else(|| Status::unavailable("the stream has ended"))?;
        self.request.after = Some(response.position);
        self.responses = Some(responses);
        Ok(response.events)
    }

    async fn subscribe(&mut self) -> Result<Streaming<v1::WatchEventsResponse>, ApiError> {
        let member =
            self.cluster.member().ok_or_else(|| Status::unavailable("this host is in no cluster"))?;
        if member.node_id != self.node_id {
            self.node_id = member.node_id;
            self.request.after = None;
        }
        call!(self.cluster, control.watch_events(self.request))
    }

    /// The events that follow. It never ends.
    pub(crate) fn into_stream(self) -> impl Stream<Item = v1::Event> + Send {
        let batches = stream::unfold(self, |mut follower| async move {
            let mut delay = MIN_RETRY_DELAY;
            loop {
                if let Ok(events) = follower.receive().await {
                    return Some((stream::iter(events), follower));
                }
                tokio::time::sleep(delay).await;
                delay = MAX_RETRY_DELAY.min(delay * 2);
            }
        });
        batches.flatten()
    }
}
