//! WireGuard between nodes, behind an interface that routes lead into.
//!
//! | part | what it does |
//! |---|---|
//! | `key` | the node's private key, made once, and the public one that others know it by |
//! | `kernel` | configures the kernel's WireGuard |
//! | `userspace`, `carrier`, `peers` | the same protocol on a thread, for kernels without it |
//! | `process` | that thread in a process that outlives the agent |
//!
//! What goes into the interface leaves this host encrypted for the node that the address belongs to, or not at all. What
//! comes from the wire gets in when a known node encrypted it, once, and with an address of its own.
//!
//! Deliberately absent: routes, addresses and the choice of endpoints, which are the overlay's.

use std::{fmt::Debug, io, net::SocketAddr};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

mod carrier;
pub(crate) mod kernel;
mod key;
mod peers;
pub mod process;
mod userspace;

pub use key::{PrivateKey, PublicKey};
pub use userspace::Userspace;

/// Between two keepalives. Home routers forget a silent flow of UDP after 30 seconds.
const KEEPALIVE_SECONDS: u16 = 10;

/// Another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// By which it is known; a node that has another one is another node.
    pub key: PublicKey,
    /// Where it is tried first. Then packets go to wherever its last authentic one came from.
    pub endpoint: SocketAddr,
    /// The addresses behind it. Packets to them go there, and only they come from there. The longest prefix counts.
    pub allowed: Vec<IpNet>,
    /// Whether to keep a NAT or firewall open for its packets.
    pub keepalive: bool,
}

/// An implementation of WireGuard.
pub trait Tunnel: Debug + Send + Sync {
    /// Replaces all peers. Those that stay keep their sessions and endpoints.
    fn set_peers(&mut self, peers: &[Peer]) -> io::Result<()>;

    /// Forgets a peer's session, and begins one at its endpoint. That also readmits a peer whose clock went back.
    fn redial(&mut self, peer: &Peer) -> io::Result<()>;

    /// Whether it still carries packets.
    fn is_open(&self) -> bool;
}
