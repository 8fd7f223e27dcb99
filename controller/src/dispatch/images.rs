//! Which distributed images a node is to keep, as its agent is told.

use std::sync::Arc;

use controller_core::NodeId;
use controller_core::images::ClusterImages;
use proto::v1;
use sha2::{Digest as _, Sha256};

use crate::convert;

/// What one agent was told last.
#[derive(Debug, Default)]
pub(super) struct Told {
    sent: Option<Arc<ClusterImages>>,
}

impl Told {
    /// All that the node is to keep: at first, and when that has changed.
    pub(super) fn next(&mut self, images: &Arc<ClusterImages>, node: &NodeId) -> Option<v1::ClusterImages> {
        let holds = images.holders.contains(node);
        let is_same = self.sent.replace(Arc::clone(images)).is_some_and(|sent| {
            Arc::ptr_eq(&sent, images)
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
