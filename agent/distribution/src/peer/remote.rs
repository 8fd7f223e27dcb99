//! Another node, asked over gRPC. It must show the certificate of the very node that is meant: the digest of a layer
//! is all that it takes to read it, and is for nobody else.

use std::sync::Arc;
use std::time::Duration;

use agent_engine::image::{LayerRequest, LayerStream, Peer, PeerFault};
use agent_identity::Identity;
use agent_identity::peer::dial;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use proto::v1::peer_client::PeerClient;
use proto::v1::{GetLayerRequest, PeerNode};
use tokio::sync::{Mutex, watch};
use tonic::transport::Channel;
use tonic::{Code, Status};

/// The largest piece of a layer with what is around it: many of them may wait for the disk.
const MAX_MESSAGE_BYTES: usize = 128 << 10;

/// One node, for one pull.
#[derive(Debug)]
pub(super) struct Remote {
    node: PeerNode,
    /// Empty without one.
    grant: String,
    identity: watch::Receiver<Arc<Identity>>,
    /// Made by the first request; why not, if it failed, so that a lost node costs a pull its time once.
    channel: Mutex<Option<Result<Channel, String>>>,
}

impl Remote {
    pub(super) fn new(node: PeerNode, grant: String, identity: watch::Receiver<Arc<Identity>>) -> Self {
        Self { node, grant, identity, channel: Mutex::default() }
    }

    async fn channel(&self) -> Result<Channel, PeerFault> {
        let mut channel = self.channel.lock().await;
        if channel.is_none() {
            *channel = Some(self.dial().await);
        }
        channel.clone().unwrap_or_else(|| Err(String::new())).map_err(PeerFault::Failed)
    }

    async fn dial(&self) -> Result<Channel, String> {
        let identity = Arc::clone(&self.identity.borrow());
        dial(&identity, &self.node.node_id, &self.node.address).await.map_err(Into::into)
    }
}

impl Peer for Remote {
    fn id(&self) -> &str {
        &self.node.node_id
    }

    fn has_image(&self) -> bool {
        self.node.has_image
    }

    fn layer(&self, request: LayerRequest) -> BoxFuture<'_, Result<LayerStream, PeerFault>> {
        let asked = async move {
            let request = GetLayerRequest {
                digest: request.digest.to_string(),
                offset: request.offset,
                place: request.place,
                grant: self.grant.clone(),
                patience_ms: milliseconds(request.timeout),
            };
            let client = PeerClient::new(self.channel().await?);
            let answer = client.max_decoding_message_size(MAX_MESSAGE_BYTES).get_layer(request).await;
            let pieces = answer.map_err(|status| fault(&status))?.into_inner();
            Ok(pieces.map(|piece| piece.map(|piece| piece.piece).map_err(|status| fault(&status))).boxed())
        };
        asked.boxed()
    }
}

fn milliseconds(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

fn fault(status: &Status) -> PeerFault {
    match status.code() {
        Code::ResourceExhausted => PeerFault::Busy,
        Code::NotFound | Code::Unimplemented => PeerFault::Absent,
        _ => PeerFault::Failed(status.message().to_owned()),
    }
}
