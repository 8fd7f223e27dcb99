//! What holds for a container that does not say otherwise. Health checks have theirs in [`crate::health`]; the limit on
//! processes depends on the host, so the engine has it.

use std::time::Duration;

/// The size of `/dev/shm`, in bytes.
pub const SHM_BYTES: u64 = 64 << 20;

/// The time between the stop signal and SIGKILL.
pub const STOP_GRACE: Duration = Duration::from_secs(10);
