//! The cluster's networks on the controller: overlay networks and their addresses, and the health and encryption of the
//! network between the hosts.
#![forbid(unsafe_code)]

mod absent_nodes;
pub mod api;
mod container;
pub mod fabric;
pub mod ingress;
pub mod node_health;
pub mod underlay;

use std::sync::Arc;

use controller_api::{Feature, Loop, Observer};
use controller_base::ids::SharedIds;
use controller_ca::node_client::NodeClients;
use controller_consensus::own::Own;
use controller_consensus::store::Store;
use controller_core::NetworkPools;
use controller_core::finding::Observed;
use controller_core::recovery::other_copy::OtherCopy;
use parking_lot::Mutex;
use proto::v1;

use self::node_health::Observations;

/// The handles that this feature needs. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Context {
    /// The cluster's state, and proposals to change it.
    pub store: Store,
    /// IDs for new objects.
    pub ids: SharedIds,
    /// The address ranges for networks that name none.
    pub pools: Arc<NetworkPools>,
    /// Connections to agents.
    pub nodes: NodeClients,
    /// The same, also to agents whose certificates have expired while they had no controller.
    pub absent_nodes: NodeClients,
    /// The name and address of this controller.
    pub own: Own,
    /// The last health report of each node.
    pub observations: Observations,
    /// The other controller that absent nodes were last found to be connected to.
    pub other_copy: Arc<Mutex<Option<OtherCopy>>>,
}

/// The gRPC services and loops of this feature, for the controller to run.
pub fn feature(context: &Context) -> Feature {
    Feature {
        services: vec![v1::membership_server::service(context.clone())],
        loops: vec![
            Loop::Internal(Box::pin(underlay::run(context.clone()))),
            Loop::Internal(Box::pin(absent_nodes::run(context.clone()))),
        ],
    }
}

impl Observer for Context {
    fn observe(&self, observed: &mut Observed) {
        observed.other_copy.clone_from(&self.other_copy.lock());
    }
}
