//! Distributed images that the cluster's services and stacks run or can roll back to. `prune` leaves them alone.

use std::collections::BTreeSet;

use crate::content::Digest;
use crate::store::is_distributed;
use crate::{Images, PullError, Reference};

/// Which distributed images are needed.
#[derive(Debug, Clone, Default)]
pub enum Pins {
    /// None: this host is in no cluster.
    #[default]
    Nothing,
    /// Any may be, because the controller has not said yet.
    Everything,
    /// Those that the controller named.
    Listed {
        /// Of each, the SHA-256 of its ID, hexadecimal.
        hashes: BTreeSet<String>,
        /// The cluster relies on this node's copies, so they stay even when the disk fills.
        is_holder: bool,
    },
}

impl Images {
    /// Replaces the pins.
    pub fn set_pins(&self, pins: Pins) {
        *self.inner.pins.lock() = pins;
    }

    /// Whether this is the name of a distributed image that the cluster needs.
    #[must_use]
    pub fn is_pinned(&self, name: &Reference) -> bool {
        name.digest().filter(|_| name.is_of_cluster()).is_some_and(|id| match &*self.inner.pins.lock() {
            Pins::Nothing => false,
            Pins::Everything => true,
            Pins::Listed { hashes, .. } => hashes.contains(Digest::of(id.to_string().as_bytes()).hex()),
        })
    }

    /// Whether it is pinned, and the cluster relies on this node's copy.
    pub(crate) fn is_held(&self, name: &Reference) -> bool {
        let is_spare = matches!(*self.inner.pins.lock(), Pins::Listed { is_holder: false, .. });
        !is_spare && self.is_pinned(name)
    }

    /// The distributed images on this host, each with the time when it was last stored, in milliseconds since 1970.
    pub async fn distributed(&self) -> Result<Vec<(Reference, u64)>, PullError> {
        let records = self.inner.store.records().await?.into_iter().filter(is_distributed);
        Ok(records.filter_map(|record| Some((record.name?, record.named_at_ms))).collect())
    }
}
