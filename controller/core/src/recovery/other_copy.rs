//! Another controller with this cluster's identity, as when a lost manager returns after a recovery.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use super::lineage_id;
use crate::ids::NodeId;
use crate::state::State;

/// Where a controller that a node is connected to stands to this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kinship {
    /// This cluster was restored later than that one, or its release does not say.
    Earlier,
    /// No restore from the backups lies between them.
    Same,
    /// That cluster was restored from the backups later than this one.
    Later,
}

impl Kinship {
    /// Compares the lineage that a node reports with the cluster's.
    #[must_use]
    pub fn of(state: &State, lineage: u64) -> Self {
        match lineage.cmp(&lineage_id(state)) {
            Ordering::Less => Self::Earlier,
            Ordering::Equal => Self::Same,
            Ordering::Greater => Self::Later,
        }
    }
}

/// Another controller that has nodes of this cluster, and is not of an earlier copy of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherCopy {
    /// The `host:port` of the other cluster's controller, as a node that is connected to it reports.
    pub address: String,
    /// The `host:port` of the controller in this cluster that noticed the other one.
    pub own_address: String,
    /// The other cluster was restored from the backups later than this one.
    pub is_later: bool,
    /// The nodes that are connected to it.
    pub nodes: BTreeSet<NodeId>,
}
