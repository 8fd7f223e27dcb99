//! Who belongs to the cluster: controllers that join, vote and leave, the links between them, join tokens, the roles of
//! nodes, and recovery after a quorum is lost.
#![forbid(unsafe_code)]

pub mod api;
pub mod group;
pub mod join;
pub mod member_id;
pub mod recovery;

use std::sync::Arc;

use controller_api::{Feature, Loop};
use controller_base::closing::Closing;
use controller_ca::Ca;
use controller_ca::node_client::NodeClients;
use controller_consensus::own::Own;
use controller_consensus::store::Store;
use controller_core::NetworkPools;
use controller_overlay::node_health::Observations;
use proto::v1;

/// The largest message between controllers, in bytes: one entry, and some that go with it.
const MAX_RAFT_MESSAGE_BYTES: usize = 64 << 20;

/// The handles that this feature needs. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Context {
    /// The cluster's state, and proposals to change it.
    pub store: Store,
    /// Issues certificates, and encrypts secrets for the Raft log.
    pub ca: Ca,
    /// Connections to other controllers.
    pub controllers: NodeClients,
    /// The name and address of this controller.
    pub own: Own,
    /// The address ranges for networks that name none.
    pub pools: Arc<NetworkPools>,
    /// The last health report of each node.
    pub observations: Observations,
    /// Tells long calls that the controller stops.
    pub closing: Closing,
}

/// The gRPC services and loops of this feature, for the controller to run.
pub fn feature(context: &Context) -> Feature {
    Feature {
        services: vec![
            v1::controllers_server::service(context.clone()),
            v1::controller_entry_server::service(context.clone()),
            v1::node_entry_server::service(context.clone()),
            v1::recoveries_server::service(context.clone()),
            v1::swarm_server::service(context.clone()),
            v1::raft_server::service(context.clone()).max_decoding_message_size(MAX_RAFT_MESSAGE_BYTES),
        ],
        loops: vec![
            Loop::Internal(Box::pin(group::keep_links(
                context.store.clone(),
                context.own.clone(),
                context.controllers.clone(),
            ))),
            Loop::Internal(Box::pin(group::keep_members(context.clone()))),
        ],
    }
}
