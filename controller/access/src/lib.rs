//! Users, and the way of each call to its handler: [`caller`] finds out whose it is, [`authorize`] applies the rules of the
//! `.proto` files, [`forward`] and [`lead`] send it on to a node or to the leader. The dashboard's calls go the same way.
#![forbid(unsafe_code)]

pub(crate) mod api;
pub mod authorize;
pub mod caller;
pub mod dashboard;
pub mod forward;
pub mod lead;

use controller_api::Feature;
use controller_base::closing::Closing;
use controller_base::ids::SharedIds;
use controller_ca::Ca;
use controller_ca::node_client::NodeClients;
use controller_consensus::store::Store;
use proto::v1;

/// The handles that this feature needs. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Context {
    /// The cluster's state, and proposals to change it.
    pub store: Store,
    /// Issues certificates, and encrypts secrets for the Raft log.
    pub ca: Ca,
    /// IDs for new objects.
    pub ids: SharedIds,
    /// Connections to agents.
    pub nodes: NodeClients,
    /// Connections to other controllers.
    pub controllers: NodeClients,
    /// Tells long calls that the controller stops.
    pub closing: Closing,
}

/// The gRPC services of this feature, for the controller to run.
pub fn feature(context: &Context) -> Feature {
    Feature { services: vec![v1::users_server::service(context.clone())], loops: vec![] }
}
