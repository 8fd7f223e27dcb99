//! The wall clock, read in one place.

use controller_core::Timestamp;

/// Milliseconds since the epoch; the one clock the state machine's times come from.
pub fn clock() -> Timestamp {
    Timestamp(wall_clock::now_ms())
}
