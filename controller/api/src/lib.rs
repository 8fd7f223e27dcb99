//! The parts of the gRPC API that the controller's features share: errors, lookups by name, conversions of services and
//! nodes, and the checks of what a user may ask of hosts.
#![forbid(unsafe_code)]

pub mod access;
pub mod convert;
pub mod error;
pub mod find;
pub mod finding;
pub mod host_access;
pub mod redact;
mod references;

use controller_core::finding::Observed;
use futures::future::BoxFuture;

/// The services and loops that one feature adds to the controller.
#[derive(Default)]
pub struct Feature {
    /// Served behind the access rules of the `.proto` files.
    pub services: Vec<proto::Service>,
    /// Run on every controller, leader or not. The controller stops when one of them ends.
    pub loops: Vec<BoxFuture<'static, ()>>,
}

impl std::fmt::Debug for Feature {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(&self.services).finish()
    }
}

/// A feature that knows of problems which are not in the cluster's state.
pub trait Observer: std::fmt::Debug + Send + Sync {
    /// Adds them to the input of the checks of `ctl status`.
    fn observe(&self, observed: &mut Observed);
}
