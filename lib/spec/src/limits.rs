//! The limits that containers and services have alike: CPU, memory and processes.

use serde::{Deserialize, Serialize};

/// The smallest memory limit a container can start with, in bytes.
pub const MEMORY_MINIMUM: u64 = 6 * 1024 * 1024;

/// Limits on what a container may use; `None` is no limit, but for pids.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Limits {
    /// Billionths of one CPU.
    pub nano_cpus: Option<u64>,
    /// Bytes; at least [`MEMORY_MINIMUM`].
    pub memory_bytes: Option<u64>,
    /// Processes and threads; half of the host's maximum when `None`.
    pub pids: Option<u64>,
}
