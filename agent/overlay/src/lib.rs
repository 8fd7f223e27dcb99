//! The cluster's networks on this host: applies what the controller assigns to routes, the packet filter and DNS, and
//! publishes the ports of services. `agent_network` talks to the kernel.
#![forbid(unsafe_code)]

pub mod attach;
pub mod fabric;
pub mod link;
pub mod publish;

use std::net::SocketAddr;
use std::path::PathBuf;

/// The agent's flags that the overlay needs.
#[derive(Clone, Debug)]
pub struct Options {
    /// Holds the last assignment and the WireGuard key.
    pub data_dir: PathBuf,
    /// Holds the socket of the tunnel process.
    pub run_dir: PathBuf,
    /// The UDP port for the traffic of containers.
    pub data_port: u16,
    /// The address of this node's API.
    pub listen: SocketAddr,
}
