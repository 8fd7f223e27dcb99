//! Reads the events of the cluster. Their positions are the same on all controllers, so when one is lost, the stream
//! resumes on another with no event lost or repeated.

use std::time::{Duration, Instant};

use proto::Streaming;
use proto::v1::{ClusterEvent, FollowClusterEventsRequest, FollowClusterEventsResponse};

use crate::Target;
use crate::error::{CommandError, Kind};
use crate::follow::{connection_lost, watch_ended};

/// How long all controllers may be unreachable before the stream fails: enough for a reboot.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_DELAY: Duration = Duration::from_millis(300);

/// A stream of the cluster's events.
#[derive(Debug)]
pub struct ClusterEvents {
    target: Target,
    request: FollowClusterEventsRequest,
    stream: Option<Streaming<FollowClusterEventsResponse>>,
}

impl ClusterEvents {
    /// A stream that connects when it is first read.
    pub fn new(target: Target, request: FollowClusterEventsRequest) -> Self {
        Self { target, request, stream: None }
    }

    /// The next events, the oldest first; `None` at the end that the request asks for.
    pub async fn next_batch(&mut self) -> Result<Option<Vec<ClusterEvent>>, CommandError> {
        // Not the time of the last message: a quiet cluster sends none for hours.
        let mut lost_at = None;
        loop {
            match self.receive().await {
                Err(error) if error.kind == Kind::Unavailable && self.request.after.is_some() => {
                    self.stream = None;
                    if lost_at.get_or_insert_with(Instant::now).elapsed() > RECONNECT_TIMEOUT {
                        return Err(error);
                    }
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                outcome => return outcome,
            }
        }
    }

    async fn receive(&mut self) -> Result<Option<Vec<ClusterEvent>>, CommandError> {
        let stream = match &mut self.stream {
            Some(stream) => stream,
            None => {
                let opened = self.target.status().await?.follow_cluster_events(self.request.clone()).await;
                self.stream.insert(opened.map_err(connection_lost)?.into_inner())
            }
        };
        match stream.message().await.map_err(connection_lost)? {
            Some(response) => {
                self.request.after = response.position.or(self.request.after);
                Ok(Some(response.events))
            }
            None if self.request.follow && self.request.until_ms.is_none() => Err(watch_ended()),
            None => Ok(None),
        }
    }
}
