//! The other ways to a node's API than the address that it has registered. One table for the process: everything that dials
//! a node needs it, and only the fabric writes it.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use parking_lot::RwLock;

static NODES: RwLock<BTreeMap<String, Ways>> = RwLock::new(BTreeMap::new());

/// The further addresses of one node's API.
#[derive(Debug, Clone, Copy)]
pub struct Ways {
    /// In front of its NAT.
    pub public: Option<SocketAddr>,
    /// On whichever path its tasks are reached.
    pub overlay: SocketAddr,
    /// Controllers cannot connect to it directly.
    pub is_outbound_only: bool,
}

/// Replaces all of them, by node ID.
pub fn set(nodes: BTreeMap<String, Ways>) {
    *NODES.write() = nodes;
}

/// The further addresses of this node, if the overlay knows it.
pub fn get(node_id: &str) -> Option<Ways> {
    NODES.read().get(node_id).copied()
}
