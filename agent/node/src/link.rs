//! The state of the session with the controller, for the other parts of the agent.

use std::sync::LazyLock;

use proto::v1::Managers;

/// The state of the session with the controller.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Link {
    /// Empty while this node is in no cluster.
    pub node_id: String,
    /// As the controller calls it; until then as it was asked to.
    pub node_name: String,
    /// Whether a controller is connected now.
    pub connected: bool,
    /// `host:port` of all controllers, as the last session was told.
    pub controllers: Vec<String>,
    /// The same in detail, with this node's role; `None` until a controller has sent it.
    pub managers: Option<Managers>,
    /// `host:port` of this node, as the last session registered it.
    pub address: String,
    /// The cluster has refused this host, because it has a copy of the disk of a node that is running.
    pub is_clone: bool,
    /// When the cluster was created or last restored, in ms; 0 until a controller has said.
    pub lineage: u64,
}

/// The subject of the problem that a later copy of the node's cluster is running. It ends with the session.
pub const LATER_COPY: &str = "later copy of the cluster";

/// Tells this process from any other that has the node's certificate. It is empty if the kernel gives no random numbers.
pub fn instance_id() -> &'static str {
    static ID: LazyLock<String> = LazyLock::new(|| agent_engine::new_id().unwrap_or_default());
    &ID
}
