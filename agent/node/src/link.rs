//! The state of the session with the controller, for the other parts of the agent.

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
}
