//! The limits and the network of an agent that runs without root.

use std::io;
use std::path::Path;

use agent_engine::network::host_network;

/// The network namespace. This and the locks are in the run directory.
pub const NETWORK: &str = "rootless.netns";

/// Why a rootless agent is in no other cluster than that of `ctl dev`.
pub const NO_CLUSTER: &str = "other nodes cannot reach a rootless agent; use `ctl dev` for a cluster on this \
                                     machine, or run the agent as root";

/// Moves this thread from the host's network into that of the agent with this run directory.
pub fn enter_network(run_dir: &Path) -> io::Result<()> {
    host_network::leave_for(&run_dir.join(NETWORK))
}
