//! Sessions take turns at building their messages, and all sessions of a round use the same version of the State.
//!
//! So what changed is worked out once for all of them, and a thousand sessions occupy one thread: the others stay free for
//! heartbeats and the API. The busier the cluster, the longer a round, and the more changes share a message.

use std::collections::BTreeMap;
use std::sync::Arc;

use controller_core::State;
use controller_core::image::distribution::{self, ClusterImages, cluster_images};
use controller_core::network::fabric::FabricChanges;

/// From how many earlier versions a round keeps the changes.
const MAX_VERSIONS: usize = 8;

/// The State and results that sessions share. They queue for it in a fair lock.
#[derive(Debug, Default)]
pub(crate) struct Round {
    pub(super) state: State,
    /// The same allocation for as long as the images and nodes are the same.
    pub(super) images: Arc<ClusterImages>,
    /// By the version that they start from.
    changes: BTreeMap<u64, FabricChanges>,
}

impl Round {
    /// Begins the turn of a session whose agent knows `sent`. One that has had its turn begins the next round. So does a new
    /// session: its agent may have heard of a later State from another leader.
    pub(super) fn enter(&mut self, sent: Option<&State>, newest: State) {
        if sent.is_some_and(|sent| sent.version() < self.state.version()) {
            return;
        }
        if newest.version() != self.state.version() {
            self.changes.clear();
        }
        if distribution::may_differ(&self.state, &newest) {
            let found = cluster_images(&newest);
            if found != *self.images {
                self.images = Arc::new(found);
            }
        }
        self.state = newest;
    }

    /// The changes of the networks since `old`.
    pub(super) fn changes_since(&mut self, old: &State) -> &FabricChanges {
        if self.changes.len() > MAX_VERSIONS {
            self.changes.pop_first();
        }
        self.changes.entry(old.version()).or_insert_with(|| FabricChanges::between(old, &self.state))
    }
}
