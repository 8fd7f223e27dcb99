//! Layers for other nodes. How many are sent at once and how fast is limited; what is beyond it is refused, so that
//! who asks goes to somebody else, who has the layer by then.

use std::sync::Arc;
use std::time::Duration;

use agent_engine::content::Digest;
use agent_engine::image::{Images, OpenLayer, PeerFault};
use proto::v1::peer_server::Peer;
use proto::v1::{GetLayerRequest, GetLayerResponse};
use proto::{Reply, Responses};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::Channels;
use super::pace::Pace;

/// Requests that may wait for a layer's first bytes. They take no place of those that are sent: else two nodes could
/// fill each other's places with requests that wait for the other one.
const WAITING: usize = 512;
/// While there is nothing to send, the other side hears so often that there will be.
const WORD: Duration = Duration::from_secs(5);
/// Who takes nothing for so long is gone.
const TAKING: Duration = Duration::from_secs(30);

/// Serves the Peer service.
#[derive(Debug, Clone)]
pub struct Share {
    images: Images,
    channels: Arc<Channels>,
    requests: Arc<Semaphore>,
    streams: Arc<Semaphore>,
    pace: Arc<Pace>,
}

type Sender = mpsc::Sender<Result<GetLayerResponse, Status>>;

impl Share {
    /// Sends `streams` layers at once, and `rate` bytes a second of all of them together.
    pub fn new(images: Images, channels: Arc<Channels>, streams: usize, rate: u64) -> Self {
        Self {
            images,
            channels,
            requests: Arc::new(Semaphore::new(WAITING + streams)),
            streams: Arc::new(Semaphore::new(streams)),
            pace: Arc::new(Pace::new(rate)),
        }
    }

    /// Any blob of the image that a grant opens.
    async fn open_granted(&self, digest: &Digest, grant: &str) -> Option<OpenLayer> {
        let (blob, _) = self.images.open_blob(digest).await.ok()??;
        let image = self.channels.resolve_grant(grant, false).await?.image.parse().ok()?;
        self.images.was_pulled_with(&image, digest).await.ok()?.then_some(blob)
    }

    async fn send(self, mut layer: OpenLayer, sender: Sender) {
        let mut stream = None;
        loop {
            let next = tokio::select! {
                next = timeout(WORD, layer.next()) => next,
                () = sender.closed() => return,
            };
            let answer = match next {
                Err(_) => Ok(GetLayerResponse::default()),
                Ok(Ok(None)) => return,
                Ok(Ok(Some(piece))) => {
                    stream = stream.or_else(|| Arc::clone(&self.streams).try_acquire_owned().ok());
                    self.pace.take(if stream.is_some() { piece.len() } else { 0 }).await;
                    stream
                        .as_ref()
                        .map(|_| GetLayerResponse { piece })
                        .ok_or_else(|| status(&PeerFault::Busy))
                }
                Ok(Err(fault)) => Err(status(&fault)),
            };
            let is_end = answer.is_err();
            if !matches!(timeout(TAKING, sender.send(answer)).await, Ok(Ok(()))) || is_end {
                return;
            }
        }
    }
}

#[tonic::async_trait]
impl Peer for Share {
    async fn get_layer(&self, request: Request<GetLayerRequest>) -> Reply<Responses<GetLayerResponse>> {
        let GetLayerRequest { digest, offset, place, patience_ms, grant } = request.into_inner();
        let digest = digest.parse().map_err(|_| Status::invalid_argument("the digest is malformed"))?;
        let room = Arc::clone(&self.requests).try_acquire_owned();
        let room = room.map_err(|_| status(&PeerFault::Busy))?;
        let timeout = Duration::from_millis(patience_ms.into());
        let layer = match self.images.open_layer(&digest, offset, place, timeout).await {
            Err(PeerFault::Absent) if !grant.is_empty() => {
                self.open_granted(&digest, &grant).await.map(|blob| blob.at(offset)).ok_or(PeerFault::Absent)
            }
            opened => opened,
        };
        let layer = layer.map_err(|fault| status(&fault))?;
        let (sender, pieces) = mpsc::channel(1);
        let share = self.clone();
        tokio::spawn(async move {
            share.send(layer, sender).await;
            drop(room);
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(pieces))))
    }
}

fn status(fault: &PeerFault) -> Status {
    match fault {
        PeerFault::Busy => {
            Status::resource_exhausted("this node has reached its limit of concurrent layer transfers")
        }
        PeerFault::Absent => Status::not_found("this node does not have the layer"),
        PeerFault::Failed(reason) => Status::internal(reason.clone()),
    }
}
