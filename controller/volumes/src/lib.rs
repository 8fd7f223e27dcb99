//! Volumes on the controller: where the data of services is, cluster volumes with their moves and leases, and backups.
#![forbid(unsafe_code)]

pub mod api;
pub mod convert;
pub mod dispatch;
pub mod inventory;
mod node_acts;
pub mod protection;
pub mod record;

use std::sync::Arc;

use controller_api::{Feature, Loop, Observer};
use controller_base::ids::SharedIds;
use controller_ca::Ca;
use controller_ca::node_client::NodeClients;
use controller_consensus::store::Store;
use controller_core::finding::Observed;
use parking_lot::Mutex;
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
    /// Held during a backup of several nodes, and while passwords change.
    pub backup_lock: Arc<tokio::sync::Mutex<()>>,
    /// Why the leader could not save the state after its last change.
    pub state_backup_error: Arc<Mutex<Option<String>>>,
}

/// The gRPC services and loops of this feature, for the controller to run.
pub fn feature(context: &Context) -> Feature {
    Feature {
        services: vec![
            v1::cluster_volumes_server::service(context.clone()),
            v1::backups_server::service(context.clone()),
            v1::volume_reports_server::service(context.clone()),
        ],
        loops: vec![
            Loop::Internal(Box::pin(protection::restore_lost_data(context.clone()))),
            Loop::Held(Box::pin(protection::back_up_and_check(context.clone()))),
        ],
    }
}

impl Observer for Context {
    fn observe(&self, observed: &mut Observed) {
        observed.state_backup_error.clone_from(&self.state_backup_error.lock());
    }
}
