//! Which distributed images a node is to keep, as its agent is told.

use std::sync::Arc;

use controller_core::images::{ClusterImages, cluster_images};
use controller_core::{NodeId, State};
use parking_lot::Mutex;
use proto::v1;
use sha2::{Digest as _, Sha256};

use crate::convert;

/// The images of the newest State that a session has seen, with its version. All sessions share this, because finding
/// them reads every revision of every service.
#[derive(Clone, Debug, Default)]
pub(super) struct Latest(Arc<Mutex<(u64, Arc<ClusterImages>)>>);

impl Latest {
    /// The same allocation for as long as the images and nodes are the same.
    fn of(&self, state: &State) -> Arc<ClusterImages> {
        let mut latest = self.0.lock();
        let (version, images) = &mut *latest;
        if state.version() > *version {
            *version = state.version();
            let found = cluster_images(state);
            if found != **images {
                *images = Arc::new(found);
            }
        }
        Arc::clone(images)
    }
}

/// What one agent was told last.
#[derive(Debug)]
pub(super) struct Told {
    latest: Latest,
    sent: Option<Arc<ClusterImages>>,
}

impl Told {
    pub(super) fn new(latest: Latest) -> Self {
        Self { latest, sent: None }
    }

    /// All that the node is to keep: at first, and when that has changed.
    pub(super) fn next(&mut self, state: &State, node: &NodeId) -> Option<v1::ClusterImages> {
        let images = self.latest.of(state);
        let holds = images.holders.contains(node);
        let is_same = self.sent.replace(Arc::clone(&images)).is_some_and(|sent| {
            Arc::ptr_eq(&sent, &images)
                || !holds && !sent.holders.contains(node) && sent.references == images.references
        });
        if is_same {
            return None;
        }
        let ids = images.references.iter().filter_map(|reference| reference.rsplit('@').next());
        let pinned = ids.map(|id| hex::encode(Sha256::digest(id))).collect();
        let mut message = v1::ClusterImages { pinned, ..v1::ClusterImages::default() };
        if holds {
            message.hold = images.references.iter().cloned().collect();
            message.peers = images.peers.iter().cloned().map(convert::peer).collect();
        }
        Some(message)
    }
}
