//! Orders the lines of several nodes by time. Each function ends when its nodes do, or when the caller is gone.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use prost::Message as _;
use proto::v1::ServiceLogsResponse;
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, timeout_at};
use tokio_stream::wrappers::ReceiverStream;

use super::{Batch, Sender};

/// How long a new line waits for earlier ones from other nodes. Agents look for lines every 100 ms.
const HOLD: Duration = Duration::from_millis(200);
/// Lines of this size together wait no longer.
const MAX_HELD_BYTES: usize = 256 << 10;

/// A notice comes before all lines.
fn time_ns(entry: &ServiceLogsResponse) -> u64 {
    entry.line.as_ref().map_or(0, |line| line.time_ns)
}

/// Merges what was written before the call. Each node's lines are in order already.
pub(super) async fn past(nodes: Vec<Receiver<Batch>>, sender: &Sender) {
    let mut queue: BinaryHeap<_> = (0..nodes.len()).map(|index| Reverse((0, index))).collect();
    let mut next = vec![None; nodes.len()];
    let mut nodes: Vec<_> =
        nodes.into_iter().map(|node| Box::pin(ReceiverStream::new(node)).flat_map(stream::iter)).collect();
    while let Some(Reverse((_, index))) = queue.pop() {
        if let Some(entry) = next[index].take()
            && sender.send(Ok(entry)).await.is_err()
        {
            return;
        }
        next[index] = nodes[index].next().await;
        queue.extend(next[index].as_ref().map(|entry| Reverse((time_ns(entry), index))));
    }
}

/// Orders new lines as far as they arrive within [`HOLD`] of each other. A silent node holds nobody up.
pub(super) async fn live(mut batches: Receiver<Batch>, sender: &Sender) {
    let mut held: Vec<(Instant, ServiceLogsResponse)> = Vec::new();
    let mut bytes = 0;
    let mut is_open = true;
    while is_open {
        let received = match held.iter().map(|(due, _)| *due).min() {
            Some(due) => timeout_at(due, batches.recv()).await.unwrap_or(Some(Batch::new())),
            None => batches.recv().await,
        };
        is_open = received.is_some();
        let now = Instant::now();
        for entry in received.unwrap_or_default() {
            bytes += entry.encoded_len();
            held.push((now + HOLD, entry));
        }
        held.sort_by_key(|(_, entry)| time_ns(entry));
        let last_due = held.iter().rposition(|(due, _)| *due <= now || !is_open || bytes > MAX_HELD_BYTES);
        for (_, entry) in held.drain(..last_due.map_or(0, |index| index + 1)) {
            bytes -= entry.encoded_len();
            if sender.send(Ok(entry)).await.is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::LogLine;
    use tokio::sync::mpsc;

    use super::*;

    fn node(batches: &[&[u64]]) -> Receiver<Batch> {
        let entry = |&time_ns: &u64| ServiceLogsResponse {
            line: Some(LogLine { time_ns, ..LogLine::default() }),
            ..Default::default()
        };
        let (sender, receiver) = mpsc::channel(8);
        batches.iter().for_each(|times| sender.try_send(times.iter().map(entry).collect()).unwrap());
        receiver
    }

    #[tokio::test]
    async fn past_and_new_lines_come_in_the_order_of_time() {
        let (sender, merged) = mpsc::channel(16);
        past(vec![node(&[&[2, 3], &[], &[6]]), node(&[]), node(&[&[1], &[4, 5]])], &sender).await;
        live(node(&[&[8, 10], &[7, 9]]), &sender).await;
        drop(sender);
        let times: Vec<_> =
            Box::pin(ReceiverStream::new(merged)).map(|entry| time_ns(&entry.unwrap())).collect().await;
        assert_eq!(times, Vec::from_iter(1..=10));
    }
}
