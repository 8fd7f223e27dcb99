//! Users, single sign-on, and the way of each call to its handler: [`caller`] finds out whose it is, [`authorize`] applies the
//! rules of the `.proto` files, [`lead`] sends it to the leader, [`scope`] keeps it to the user's own objects, and
//! [`forward`] sends it to a node. The dashboard's calls go the same way.
#![forbid(unsafe_code)]

pub(crate) mod api;
mod audit;
pub mod authorize;
pub mod caller;
pub mod dashboard;
pub mod forward;
mod grant;
pub mod lead;
mod revoke;
pub mod scope;
mod sign_on;

use controller_api::Feature;
use controller_base::closing::Closing;
use controller_base::ids::SharedIds;
use controller_ca::Ca;
use controller_ca::node_client::NodeClients;
use controller_consensus::store::Store;
use controller_overlay::node_health::Observations;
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
    /// Knows which nodes have a session.
    pub observations: Observations,
    /// Tells long calls that the controller stops.
    pub closing: Closing,
}

/// The gRPC services of this feature, for the controller to run.
pub fn feature(context: &Context) -> Feature {
    let sign_on = sign_on::SignOnApi::new(context.clone());
    let services = vec![
        v1::users_server::service(context.clone()),
        v1::audit_feed_server::service(context.clone()),
        v1::issuers_server::service(sign_on.clone()),
        v1::sign_on_server::service(sign_on),
    ];
    Feature { services, loops: vec![] }
}

/// What a call passes once its caller is known, the outermost first.
pub fn layers(
    context: &Context,
) -> (authorize::AccessLayer, lead::LeadLayer, scope::ScopeLayer, forward::ForwardLayer) {
    (
        authorize::AccessLayer(context.clone()),
        lead::LeadLayer(context.clone()),
        scope::ScopeLayer(context.clone()),
        forward::ForwardLayer(context.clone()),
    )
}
