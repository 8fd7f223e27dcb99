//! What a deploy notes on a service so that it behaves as under Compose. Neither is part of a revision: a change replaces no task.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::NodeId;
use crate::spec::constraint::Constraint;

/// What a service is in its Compose file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ComposeService {
    /// Its key under `services`.
    pub name: String,
    /// Its `container_name`; empty without one.
    pub container_name: String,
    /// The sources of bind mounts that Compose creates if they are missing.
    pub creatable_paths: BTreeSet<String>,
}

/// Where a service has to run, although no constraint says so. See [`crate::volume::colocation`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Affinity {
    /// The services of a stack that have the same group run on one node; empty: it has none.
    pub group: String,
    /// The nodes that lacked one of its devices at the last deploy.
    pub excluded_nodes: BTreeSet<NodeId>,
}

impl Affinity {
    /// Whether it asks for nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn constraints(&self) -> impl Iterator<Item = Constraint> {
        self.excluded_nodes.iter().filter_map(|node| Constraint::parse(&format!("node.id!={node}")).ok())
    }
}
