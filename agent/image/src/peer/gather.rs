//! Asks one host after the other for a layer, and goes on with the next one where the last one stopped.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use tokio::sync::mpsc::Sender;
use tokio::time::{Instant, sleep, timeout};

use crate::PullError;
use crate::registry::Wanted;

use super::{LayerRequest, Peer, PeerFault, Peers};

/// Bytes a second below which another host is too slow.
const SLOWEST: u64 = 64 << 10;

/// How long others are waited for.
#[derive(Debug, Clone, Copy)]
struct Timeouts {
    /// They may take so long to hear of the image, from the moment this host knows the layers.
    hearing: Duration,
    /// Without a word a host is passed over; it says something more often even when it has nothing to send.
    silence: Duration,
    /// For one layer in all, beside the time that its bytes take.
    layer: Duration,
    /// Before busy ones are asked again; doubled each time up to the last.
    pauses: (Duration, Duration),
}

const USUAL: Timeouts = Timeouts {
    hearing: Duration::from_secs(5),
    silence: Duration::from_secs(15),
    layer: Duration::from_secs(120),
    pauses: (Duration::from_millis(100), Duration::from_secs(4)),
};

/// What other hosts gave of a layer.
#[derive(Debug, Default)]
pub(crate) struct Gathered {
    /// Bytes from its beginning on that are here now: those that were before, and those that went into the sink.
    pub(crate) done: u64,
    /// Who sent some of them.
    pub(crate) from: Vec<String>,
}

struct Gathering<'a> {
    timeout: Timeouts,
    wanted: Wanted<'a>,
    sink: &'a Sender<Bytes>,
    progress: &'a (dyn Fn(u64) + Send + Sync),
    gathered: Gathered,
    /// Time in which nothing came.
    waited: Duration,
}

/// Gets as much as others give, into `sink`, which checks it. `since` is when this host began with the image's layers;
/// those in `doubted` are not asked.
///
/// # Errors
/// [`PullError::Interrupted`] when nobody takes the bytes any more. What others do wrong is no error here.
pub(crate) async fn gather(
    peers: &Peers,
    wanted: Wanted<'_>,
    since: Instant,
    doubted: &[String],
    sink: &Sender<Bytes>,
    progress: &(dyn Fn(u64) + Send + Sync),
) -> Result<Gathered, PullError> {
    let gathered = Gathered { done: wanted.done, from: Vec::new() };
    let timeout = USUAL;
    let waited = Duration::ZERO;
    let gathering = Gathering { timeout, wanted, sink, progress, gathered, waited };
    gathering.run(peers, since, doubted).await
}

impl Gathering<'_> {
    async fn run(mut self, peers: &Peers, since: Instant, doubted: &[String]) -> Result<Gathered, PullError> {
        let (mut pause, longest) = self.timeout.pauses;
        let mut again = false;
        loop {
            let mut is_busy = false;
            for (peer, place) in peers.to_ask(self.wanted.digest, again) {
                if doubted.iter().any(|doubted| doubted == peer.id()) {
                    continue;
                }
                let request = LayerRequest {
                    digest: self.wanted.digest.clone(),
                    offset: self.gathered.done,
                    place,
                    timeout: self.timeout.hearing.saturating_sub(since.elapsed()),
                };
                match self.take(peer.as_ref(), request).await? {
                    Ok(()) => return Ok(self.gathered),
                    Err(fault) => {
                        tracing::debug!(layer = %self.wanted.digest, peer = peer.id(), %fault, "skipping a peer host");
                        is_busy |= fault == PeerFault::Busy;
                    }
                }
            }
            if !is_busy || self.waited >= self.timeout.layer {
                return Ok(self.gathered);
            }
            sleep(pause).await;
            self.waited += pause;
            pause = (pause * 2).min(longest);
            again = true;
        }
    }

    fn missing(&self) -> u64 {
        self.wanted.size.saturating_sub(self.gathered.done)
    }

    /// Takes what one host sends. The outer error is this host's, the inner one the other's.
    async fn take(
        &mut self,
        peer: &dyn Peer,
        request: LayerRequest,
    ) -> Result<Result<(), PeerFault>, PullError> {
        let silence = self.timeout.silence;
        let silent = || PeerFault::Failed(format!("timed out: no data received in {} s", silence.as_secs()));
        let mut stream = match timeout(silence, peer.layer(request)).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(fault)) => return Ok(Err(fault)),
            Err(_) => return Ok(Err(silent())),
        };
        let before = self.gathered.done;
        while self.missing() > 0 {
            let asked = Instant::now();
            let piece = match timeout(silence, stream.next()).await {
                Ok(Some(Ok(piece))) => piece,
                Ok(Some(Err(fault))) => return Ok(Err(fault)),
                Ok(None) => {
                    return Ok(Err(PeerFault::Failed(
                        "the transfer ended before the layer was complete".into(),
                    )));
                }
                Err(_) => return Ok(Err(silent())),
            };
            // What comes in time counts as work, the rest as waiting.
            let worth = Duration::from_micros(piece.len() as u64 * 1_000_000 / SLOWEST);
            self.waited += asked.elapsed().saturating_sub(worth);
            if self.waited > self.timeout.layer {
                return Ok(Err(PeerFault::Failed("it is too slow".into())));
            }
            let piece = piece.slice(..piece.len().min(usize::try_from(self.missing()).unwrap_or(usize::MAX)));
            if piece.is_empty() {
                continue;
            }
            if self.gathered.done == before {
                self.gathered.from.push(peer.id().to_owned());
            }
            self.gathered.done += piece.len() as u64;
            // Whoever takes the bytes has stopped, and will say why.
            self.sink.send(piece).await.map_err(|_| PullError::Interrupted)?;
            (self.progress)(self.gathered.done);
        }
        Ok(Ok(()))
    }
}

#[cfg(test)]
mod tests;
