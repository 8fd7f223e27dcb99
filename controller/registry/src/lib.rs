//! Images on the controller: the catalogue, tokens and retention of the cluster's registry, trust rules, and the lookups
//! and credentials that the images of services need. Agents store the content.
#![forbid(unsafe_code)]

pub mod api;
mod candidates;
pub(crate) mod catalog;
pub mod convert;
pub mod dispatch;
pub mod grant;
pub mod login;
pub mod resolve;
mod retention;
mod signers;
pub mod trust;

use controller_api::{Feature, Loop};
use controller_ca::Ca;
use controller_ca::node_client::NodeClients;
use controller_consensus::store::Store;
use proto::v1;

pub use self::api::registry::new_token_secret;

/// The largest list of a node's copies.
const MAX_REPORT_BYTES: usize = 16 << 20;

/// The handles that this feature needs. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Context {
    /// The cluster's state, and proposals to change it.
    pub store: Store,
    /// Issues certificates, and encrypts secrets for the Raft log.
    pub ca: Ca,
    /// Connections to agents.
    pub nodes: NodeClients,
}

/// The gRPC services and loops of this feature, for the controller to run.
pub fn feature(context: &Context) -> Feature {
    Feature {
        services: vec![
            v1::cluster_registry_server::service(context.clone()),
            v1::trust_server::service(context.clone()),
            v1::catalog_server::service(context.clone()).max_decoding_message_size(MAX_REPORT_BYTES),
        ],
        loops: vec![Loop::Held(Box::pin(retention::run(context.clone())))],
    }
}
