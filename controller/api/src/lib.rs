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

use controller_consensus::store::{Store, settled};
use controller_core::finding::Observed;
use futures::future::BoxFuture;

/// The services and loops that one feature adds to the controller.
#[derive(Default)]
pub struct Feature {
    /// Served behind the access rules of the `.proto` files.
    pub services: Vec<proto::Service>,
    /// Run on every controller, leader or not. The controller stops when one of them ends.
    pub loops: Vec<Loop>,
}

/// Work that a feature does by itself. Each has to say whether a recovery holds it back.
pub enum Loop {
    /// It acts only within the cluster, so it always runs.
    Internal(BoxFuture<'static, ()>),
    /// It acts on the world or deletes something, such as alerts, git, certificates and backups. Only a leader does that.
    /// It starts when a recovery is complete, and never in a rehearsal.
    Held(BoxFuture<'static, ()>),
}

impl Loop {
    /// Runs until the loop or the store ends.
    pub async fn run(self, store: Store) {
        match self {
            Self::Internal(work) => work.await,
            Self::Held(work) => {
                if is_released(&store).await {
                    work.await;
                }
            }
        }
    }
}

impl std::fmt::Debug for Loop {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if matches!(self, Self::Held(_)) { "Held" } else { "Internal" })
    }
}

/// Waits until this controller leads a cluster that is not held. Only a leader's State is sure to be complete.
async fn is_released(store: &Store) -> bool {
    let mut status = store.status_changes();
    let mut changes = store.changes();
    while status.wait_for(|status| status.leading).await.is_ok() {
        if !controller_core::recovery::is_held(&store.state()) {
            return true;
        }
        if settled(&mut changes).await.is_err() {
            break;
        }
    }
    false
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
