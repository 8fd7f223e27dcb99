//! Other nodes in the place of a registry, for distributed images and those whose registry fails. Nobody says who has such
//! an image, so all are asked for its manifest at once; those that send it are asked first for the layers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::sync::mpsc::Sender;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{Asked, PullOptions, Source};
use crate::content::{Digest, Hasher};
use crate::manifest::MAX_MANIFEST;
use crate::peer::{LayerRequest, LayerStream, Peer, PeerFault, Peers, gather};
use crate::registry::Wanted;
use crate::{PullError, Reference, error};

/// For one node to send a document.
const ANSWER: Duration = Duration::from_secs(30);
/// For any node to send a document that the registry has too.
const HEAD_START: Duration = Duration::from_secs(1);
/// For further nodes to say that they have the image, once one has.
pub(crate) const OTHERS: Duration = Duration::from_millis(200);
/// For nodes that are busy to have room.
const BUSY: Duration = Duration::from_secs(120);
/// Before those are asked again.
const PAUSE: Duration = Duration::from_millis(500);

/// A node that is taken to have the image.
#[derive(Debug)]
struct Holder(Arc<dyn Peer>);

impl Peer for Holder {
    fn id(&self) -> &str {
        self.0.id()
    }

    fn has_image(&self) -> bool {
        true
    }

    fn layer(&self, request: LayerRequest) -> BoxFuture<'_, Result<LayerStream, PeerFault>> {
        self.0.layer(request)
    }
}

/// The same peers, of which those that `holds` chooses have the image.
pub(crate) fn marked(peers: &Peers, holds: impl Fn(&str) -> bool) -> Peers {
    let mark = |peer: &Arc<dyn Peer>| match holds(peer.id()) {
        true => Arc::new(Holder(Arc::clone(peer))) as Arc<dyn Peer>,
        false => Arc::clone(peer),
    };
    Peers { own: peers.own.clone(), others: peers.others.iter().map(mark).collect() }
}

/// Finds out who has the image.
///
/// # Errors
/// [`PullError::NotInCluster`] when nobody does.
pub(super) async fn locate(name: &Reference, options: &PullOptions) -> Result<PullOptions, PullError> {
    let digest = name.digest().ok_or_else(error::no_registry)?;
    let (_, holders) = ask_all(name, &options.peers, digest, MAX_MANIFEST, OTHERS).await?;
    let peers = marked(&options.peers, |id| holders.iter().any(|holder| holder == id));
    Ok(PullOptions { peers, source: Source::Peers, ..options.clone() })
}

/// A blob of at most `limit` bytes, verified, from whoever sends it first. `None`: the registry is to be asked.
pub(super) async fn document(
    asked: Asked<'_>,
    digest: &Digest,
    limit: u64,
) -> Result<Option<Vec<u8>>, PullError> {
    let asking = ask_all(asked.name, &asked.options.peers, digest, limit, Duration::ZERO);
    Ok(match asked.options.source {
        Source::Registry => None,
        Source::PeersFirst => {
            timeout(HEAD_START, asking).await.ok().and_then(Result::ok).map(|(bytes, _)| bytes)
        }
        Source::Peers => Some(asking.await?.0),
    })
}

/// The last resort for a layer: every node that is not `doubted` is asked for what is missing. Answers who sent some.
pub(super) async fn rest(
    asked: Asked<'_>,
    wanted: Wanted<'_>,
    doubted: &[String],
    sink: &Sender<Bytes>,
    progress: &(dyn Fn(u64) + Send + Sync),
) -> Result<Vec<String>, PullError> {
    let everybody = marked(&asked.options.peers, |_| true);
    let gathered = gather(&everybody, wanted, asked.since, doubted, sink, progress).await?;
    if gathered.done < wanted.size {
        let fault = if doubted.is_empty() { "missing" } else { "corrupt" };
        let detail = format!(" complete (layer {} is {fault})", wanted.digest);
        return Err(PullError::NotInCluster { image: asked.name.to_string(), detail });
    }
    Ok(gathered.from)
}

/// Answers the blob, and the nodes that sent it until `linger` after the first one.
pub(crate) async fn ask_all(
    name: &Reference,
    peers: &Peers,
    digest: &Digest,
    limit: u64,
    linger: Duration,
) -> Result<(Vec<u8>, Vec<String>), PullError> {
    let mut answers = FuturesUnordered::new();
    for peer in &peers.others {
        answers.push(async move { (peer.id().to_owned(), ask(peer.as_ref(), digest, limit).await) });
    }
    let mut detail = String::new();
    while let Some((id, answer)) = answers.next().await {
        match answer {
            Ok(bytes) => {
                let mut holders = vec![id];
                let until = Instant::now() + linger;
                while let Ok(Some((id, answer))) = timeout_at(until, answers.next()).await {
                    holders.extend(answer.is_ok().then_some(id));
                }
                return Ok((bytes, holders));
            }
            Err(PeerFault::Absent) => {}
            Err(fault) => detail = format!(" (node {id:.12}: {:.300})", fault.to_string()),
        }
    }
    Err(PullError::NotInCluster { image: name.to_string(), detail })
}

/// Asks one node, again and again while it is busy.
async fn ask(peer: &dyn Peer, digest: &Digest, limit: u64) -> Result<Vec<u8>, PeerFault> {
    let until = Instant::now() + BUSY;
    loop {
        match timeout(ANSWER, read(peer, digest, limit)).await {
            Ok(Err(PeerFault::Busy)) if Instant::now() < until => sleep(PAUSE).await,
            Ok(answer) => return answer,
            Err(_) => return Err(PeerFault::Failed(format!("no answer within {} s", ANSWER.as_secs()))),
        }
    }
}

async fn read(peer: &dyn Peer, digest: &Digest, limit: u64) -> Result<Vec<u8>, PeerFault> {
    let request = LayerRequest { digest: digest.clone(), offset: 0, place: 0, timeout: Duration::ZERO };
    let mut pieces = peer.layer(request).await?;
    let mut bytes = Vec::new();
    while let Some(piece) = pieces.next().await {
        bytes.extend_from_slice(&piece?);
        if bytes.len() as u64 > limit {
            return Err(PeerFault::Failed(format!("it sent more than {limit} bytes for {digest}")));
        }
    }
    let mut hasher = Hasher::new(digest.algorithm());
    hasher.update(&bytes);
    match hasher.finish() == *digest {
        true => Ok(bytes),
        false => Err(PeerFault::Failed(format!("its copy of {digest} is corrupt"))),
    }
}
