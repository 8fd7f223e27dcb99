//! The progress of a build: a log that any number of clients follow from its beginning.

use std::collections::{BTreeMap, VecDeque};

use agent_engine::content::Digest;
use buildkit::control::{self, StatusResponse, VertexLog, VertexStatus, VertexWarning};
use buildkit::{Replies, Timestamp};
use futures::stream;
use tokio::sync::watch;

use crate::error::{Error, Result};

/// Bytes of steps' output that are kept. The oldest go first: the last lines explain a failure.
const MAX_OUTPUT: usize = 8 << 20;
/// The memory that an event takes in addition to its output.
const OVERHEAD: usize = 256;

/// The event log of one build. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Progress(watch::Sender<Log>);

#[derive(Debug, Default)]
struct Log {
    events: BTreeMap<u64, StatusResponse>,
    count: u64,
    /// Number and size of the events that may be dropped.
    output: VecDeque<(u64, usize)>,
    output_size: usize,
    is_closed: bool,
}

pub(crate) fn now() -> Option<Timestamp> {
    let now = jiff::Timestamp::now();
    Some(Timestamp { seconds: now.as_second(), nanos: now.subsec_nanosecond() })
}

impl Progress {
    /// An event of size 0 is never dropped.
    fn push(&self, event: StatusResponse, size: usize) {
        self.0.send_modify(|log| {
            log.events.insert(log.count, event);
            log.output.extend((size > 0).then_some((log.count, size)));
            log.count += 1;
            log.output_size += size;
            while log.output_size > MAX_OUTPUT
                && let Some((number, size)) = log.output.pop_front()
            {
                log.events.remove(&number);
                log.output_size -= size;
            }
        });
    }

    pub(crate) fn close(&self) {
        self.0.send_modify(|log| log.is_closed = true);
    }

    /// All events so far.
    pub(crate) fn events(&self) -> Vec<StatusResponse> {
        self.0.borrow().events.values().cloned().collect()
    }

    /// All events, until the log is closed.
    pub(crate) fn follow(&self) -> Replies<StatusResponse> {
        Box::pin(stream::unfold((self.0.subscribe(), 0), |(mut news, next)| async move {
            let (number, event) = {
                let log = news.wait_for(|log| log.count > next || log.is_closed).await.ok()?;
                log.events.range(next..).next().map(|(number, event)| (*number, event.clone()))?
            };
            Some((Ok(event), (news, number + 1)))
        }))
    }

    pub(crate) fn warn(&self, warning: VertexWarning) {
        let size = prost::Message::encoded_len(&warning) + OVERHEAD;
        self.push(StatusResponse { warnings: vec![warning], ..StatusResponse::default() }, size);
    }

    /// Begins a step of the graph.
    pub(crate) fn vertex(&self, id: &str, name: &str) -> Vertex {
        let state = control::Vertex {
            digest: id.to_owned(),
            name: name.to_owned(),
            started: now(),
            ..Default::default()
        };
        let mut vertex = Vertex { progress: self.clone(), state };
        vertex.report();
        // Reported if the vertex is dropped before it ends. Clients then show CANCELED.
        vertex.state.error = Error::Cancelled.to_string();
        vertex
    }

    /// Begins other work. Clients merge the logs of several builds by id, so each gets a new one.
    pub(crate) fn task(&self, name: &str) -> Vertex {
        self.vertex(&Digest::of(format!("{:?} {name}", now()).as_bytes()).to_string(), name)
    }
}

/// A line of the progress display. Dropped without [`Vertex::end`], it counts as cancelled.
#[derive(Debug)]
pub(crate) struct Vertex {
    progress: Progress,
    state: control::Vertex,
}

impl Vertex {
    fn report(&self) {
        self.progress
            .push(StatusResponse { vertexes: vec![self.state.clone()], ..StatusResponse::default() }, 0);
    }

    pub(crate) fn id(&self) -> String {
        self.state.digest.clone()
    }

    /// Output of a program: stream 1 or 2.
    pub(crate) fn output(&self, stream: u8, msg: Vec<u8>) {
        let size = msg.len() + OVERHEAD;
        let log = VertexLog { vertex: self.id(), timestamp: now(), stream: stream.into(), msg };
        self.progress.push(StatusResponse { logs: vec![log], ..StatusResponse::default() }, size);
    }

    pub(crate) fn say(&self, line: &str) {
        self.output(1, format!("{line}\n").into());
    }

    /// A part of the work that is done, with its bytes if it has any.
    pub(crate) fn done(&self, id: String, bytes: u64) {
        let time = now();
        let current = bytes.cast_signed();
        let status = VertexStatus {
            id,
            vertex: self.id(),
            current,
            timestamp: time,
            started: time,
            completed: time,
            ..Default::default()
        };
        self.progress.push(StatusResponse { statuses: vec![status], ..StatusResponse::default() }, OVERHEAD);
    }

    pub(crate) fn end<T>(mut self, result: Result<T>) -> Result<T> {
        self.state.error = result.as_ref().err().map(ToString::to_string).unwrap_or_default();
        result
    }

    pub(crate) fn end_cached(mut self) {
        self.state.cached = true;
        self.state.error.clear();
    }
}

impl Drop for Vertex {
    fn drop(&mut self) {
        self.state.completed = now();
        self.report();
    }
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt as _;

    use super::*;

    #[tokio::test]
    async fn a_late_client_sees_every_step_and_the_end_of_a_long_output() {
        let progress = Progress::default();
        let vertex = progress.task("chatty");
        (0..100).for_each(|number| vertex.output(1, vec![number; 1 << 20]));
        drop(vertex);
        progress.close();
        let events: Vec<_> = progress.follow().try_collect().await.unwrap();
        let kept: Vec<u8> = events.iter().flat_map(|event| &event.logs).map(|log| log.msg[0]).collect();
        assert_eq!(kept, Vec::from_iter(93..100));
        let errors: Vec<_> =
            events.iter().flat_map(|event| &event.vertexes).map(|vertex| &vertex.error).collect();
        assert_eq!(errors, ["", "context canceled"]);
    }
}
