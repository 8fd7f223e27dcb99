//! What all parts of the engine share, and none of them owns: the clock, new IDs, the event log, cancellation, current problems,
//! and the room that its own work leaves on the disk.
#![forbid(unsafe_code)]

pub mod caller;
pub mod counted;
pub mod events;
pub mod opaque;
pub mod problems;
pub mod space;

use std::io::Read;

pub use wall_clock::now_ms;

/// 64 hexadecimal digits of the kernel's randomness.
pub fn new_id() -> std::io::Result<String> {
    let mut bytes = [0; 32];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(hex::encode(bytes))
}
