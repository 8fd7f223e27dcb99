//! Routes on the controller: their settings and certificates, floating addresses, and what each node's router is told.
#![forbid(unsafe_code)]

pub mod api;
pub mod certificates;
pub mod check;
pub mod dispatch;

use std::path::PathBuf;

use controller_api::{Feature, Loop};
use controller_ca::Ca;
use controller_ca::node_client::NodeClients;
use controller_consensus::store::Store;
use proto::v1;

use self::certificates::Acknowledgements;

/// The handles that this feature needs. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Context {
    /// The cluster's state, and proposals to change it.
    pub store: Store,
    /// Issues certificates, and encrypts secrets for the Raft log.
    pub ca: Ca,
    /// Connections to the agents.
    pub nodes: NodeClients,
    /// The ACME challenges that each router has received.
    pub challenges: Acknowledgements,
}

/// The gRPC services and loops of this feature, for the controller to run.
pub fn feature(context: &Context, dns_hook: Option<PathBuf>) -> Feature {
    Feature {
        services: [
            v1::routes_server::service(context.clone()),
            v1::requests_server::service(context.clone()),
        ]
        .into_iter()
        .chain(api::floating::services(context))
        .collect(),
        loops: vec![Loop::Held(Box::pin(certificates::run(
            context.store.clone(),
            context.ca.clone(),
            context.challenges.clone(),
            dns_hook,
        )))],
    }
}
