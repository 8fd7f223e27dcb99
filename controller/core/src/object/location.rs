//! Where a stack's tasks have to run because of data that they mount. A location has no data and no life of its own: those
//! belong to the [`Volume`](super::Volume) of its name, or to the host. It outlives its stack, as the data does.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::NodeId;

/// The nodes on which a stack finds one volume or host path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DataLocation {
    pub stack: String,
    /// The volume's name, or an absolute path of the host. Unique within the stack.
    pub name: String,
    /// Tasks that mount the data run on one of these nodes, whose names stay here after they were removed. With several nodes,
    /// all of them had the data when they were asked. With none, each node has its own.
    pub nodes: BTreeMap<NodeId, String>,
    /// Starts at 1, and grows whenever `nodes` changes. A change states the epoch that it leads to.
    pub epoch: u64,
    /// The service and the slot that an anonymous volume belongs to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slot: Option<(String, u32)>,
    /// The scheduler chose the node, and no task has been prepared there yet, so there is no data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_new: bool,
}

impl DataLocation {
    /// Whether tasks that mount the data may run on this node.
    #[must_use]
    pub fn allows(&self, node: &NodeId) -> bool {
        self.nodes.is_empty() || self.nodes.contains_key(node)
    }

    #[must_use]
    pub fn is_host_path(&self) -> bool {
        is_host_path(&self.name)
    }

    /// `volume shop_db`, `path /srv/media`.
    #[must_use]
    pub fn title(&self) -> String {
        title(&self.name)
    }

    /// `node n1`, `nodes n1, n2`.
    #[must_use]
    pub fn place(&self) -> String {
        let mut names: Vec<&str> = self.nodes.values().map(String::as_str).collect();
        names.sort_unstable();
        format!("{} {}", if names.len() == 1 { "node" } else { "nodes" }, names.join(", "))
    }
}

/// Whether the source of a mount is a path of the host. The name of a volume cannot begin with a slash.
#[must_use]
pub fn is_host_path(source: &str) -> bool {
    source.starts_with('/')
}

/// `volume shop_db`, `path /srv/media`.
#[must_use]
pub fn title(source: &str) -> String {
    format!("{} {source}", if is_host_path(source) { "path" } else { "volume" })
}
