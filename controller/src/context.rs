//! What every call has at hand. The server puts it together; the services depend on this file, not on the server.

use std::sync::Arc;

use controller_core::{NetworkPools, NodeId};
use tokio::sync::watch;

use crate::ca::{Ca, Role};
use crate::certificates::Acknowledgements;
use crate::error::ApiError;
use crate::ids::SharedIds;
use crate::leader::LeaderHandle;
use crate::node_client::NodeClients;
use crate::own::Own;
use crate::store::Store;
use crate::tls::Peer;

/// What every call has at hand; clones are cheap.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    pub(crate) store: Store,
    pub(crate) leader: LeaderHandle,
    pub(crate) ca: Ca,
    pub(crate) ids: SharedIds,
    pub(crate) nodes: NodeClients,
    pub(crate) controllers: NodeClients,
    pub(crate) own: Own,
    pub(crate) pools: Arc<NetworkPools>,
    pub(crate) challenges: Acknowledgements,
    pub(crate) closing: Closing,
}

/// Says to long calls that the controller stops.
#[derive(Clone, Debug)]
pub(crate) struct Closing(pub(crate) watch::Receiver<bool>);

impl Closing {
    /// Returns when the controller stops.
    pub(crate) async fn closed(&self) {
        // An error means that the server is gone already.
        let _ = self.0.clone().wait_for(|closing| *closing).await;
    }
}

/// The node that calls, if it still belongs to the cluster. Asked anew for each
/// call: a certificate outlives the node's removal.
pub(crate) fn known_node(context: &Context, extensions: &http::Extensions) -> Result<NodeId, ApiError> {
    let peer = extensions.get::<Peer>().and_then(|peer| peer.verified.as_deref());
    let name = peer.map(|peer| &peer.name).filter(|name| name.role == Role::Node);
    let name = name.ok_or_else(|| ApiError::Denied("only a node may call this".to_owned()))?;
    let id = name.id.parse().ok().filter(|id| context.store.state().node(id).is_some());
    id.ok_or_else(|| {
        ApiError::Denied(format!(
            "node {} is not in this cluster; it has to join again with a token",
            name.id
        ))
    })
}
