//! What all parts of the engine share, and none of them owns: the clock, new IDs, the event log, cancellation, current problems.
#![forbid(unsafe_code)]

pub mod caller;
pub mod counted;
pub mod events;
pub mod opaque;
pub mod problems;

use std::io::Read;
use std::time::{SystemTime, UNIX_EPOCH};

/// Milliseconds since 1970.
pub fn now_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}

/// 64 hexadecimal digits of the kernel's randomness.
pub fn new_id() -> std::io::Result<String> {
    let mut bytes = [0; 32];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(hex::encode(bytes))
}
