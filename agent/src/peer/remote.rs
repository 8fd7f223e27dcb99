//! Another node, asked over gRPC. It must show the certificate of the very node that is meant: the digest of a layer
//! is all that it takes to read it, and is for nobody else.

use std::sync::Arc;
use std::time::Duration;

use agent_engine::image::{LayerRequest, LayerStream, Peer, PeerFault};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use proto::v1::peer_client::PeerClient;
use proto::v1::{GetLayerRequest, PeerNode};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, watch};
use tokio_rustls::client::TlsStream;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::identity::Identity;
use crate::{server, tls};

/// The name in every node's certificate, whatever its address is.
const NODE_NAME: &str = "node.roadstead";

/// The largest piece of a layer with what is around it: many of them may wait for the disk.
const MESSAGE_MAX: usize = 128 << 10;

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
        dial(&identity, &self.node.node_id, &self.node.address).await
    }
}

/// Connects to the node with this ID, and to no other.
pub(crate) async fn dial(identity: &Identity, node_id: &str, address: &str) -> Result<Channel, String> {
    tls::bulk_channel(connect(identity, node_id, address).await?)
        .await
        .map_err(|error| format!("HTTP/2: {error}"))
}

pub(super) async fn connect(
    identity: &Identity,
    node_id: &str,
    address: &str,
) -> Result<TlsStream<TcpStream>, String> {
    let config = identity.client_config().map_err(|error| error.to_string())?;
    let at = |address: String| {
        let config = Arc::clone(&config);
        async move {
            let stream = tls::connect(&address, NODE_NAME, config).await?;
            let leaf = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let member = leaf.and_then(|leaf| server::member(leaf, &identity.cluster_id));
            if member != Some(("node".to_owned(), node_id.to_owned())) {
                return Err(std::io::Error::other("a different node answers there"));
            }
            Ok(stream)
        }
        .boxed()
    };
    let mut attempts = vec![(Duration::ZERO, at(address.to_owned()))];
    let ways = super::directory::get(node_id);
    if let Some(ways) = ways {
        attempts.extend(ways.public.map(|public| (dial::PUBLIC_DELAY, at(public.to_string()))));
        attempts.push((
            if ways.is_outbound_only { dial::PUBLIC_DELAY } else { dial::DETOUR_DELAY },
            at(ways.overlay.to_string()),
        ));
    }
    let is_behind_nat = ways.is_some_and(|ways| ways.is_outbound_only || ways.public.is_some());
    dial::first(attempts, is_behind_nat)
        .await
        .map_err(|error| format!("cannot reach it at {address}: {error}"))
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
            let answer = client.max_decoding_message_size(MESSAGE_MAX).get_layer(request).await;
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
