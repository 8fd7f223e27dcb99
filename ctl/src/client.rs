//! Connects the command line to the client library.

use ctl_client::Target;
pub use ctl_client::connect::*;

use crate::global::Global;

/// The host's end of a connection through ssh.
pub mod tunnel {
    pub use ctl_client::connect::tunnel::{NO_CLUSTER, READY};

    /// What `ctl system dial-stdio` connects to.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
    pub enum Peer {
        /// The agent of the host
        Agent,
        /// The cluster of the current context on the host, with that context's certificate
        Cluster,
    }
}

impl From<&Global> for Target {
    fn from(global: &Global) -> Self {
        Self {
            context: global.context.clone(),
            agent_socket: global.agent_socket.clone(),
            node: global.node.clone(),
            stale: global.stale,
        }
    }
}
