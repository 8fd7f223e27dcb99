//! A volume or host path that tasks of a stack mount, and the nodes that have it. The record outlives its stack, as the
//! data does.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::NodeId;

/// Where some data of a stack is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Volume {
    /// The stack's name.
    pub stack: String,
    /// The volume's name, or an absolute path of the host. Unique within the stack.
    pub name: String,
    /// Tasks that mount it run on one of these nodes; with their names, which outlive them here. Several: all of them had
    /// it when they were asked. None: each node has its own, as it had before the cluster kept track.
    pub nodes: BTreeMap<NodeId, String>,
    /// From 1 on; grows whenever `nodes` changes. A change states the epoch that it leads to.
    pub epoch: u64,
    /// Of an anonymous volume, the service's name and the slot that it belongs to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slot: Option<(String, u32)>,
    /// The scheduler chose its node, and no task has been prepared there yet, so it holds no data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_new: bool,
}

impl Volume {
    /// Whether tasks that mount it may run on this node.
    #[must_use]
    pub fn allows(&self, node: &NodeId) -> bool {
        self.nodes.is_empty() || self.nodes.contains_key(node)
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

/// `volume shop_db`, `path /srv/media`.
#[must_use]
pub fn title(name: &str) -> String {
    format!("{} {name}", if name.starts_with('/') { "path" } else { "volume" })
}
