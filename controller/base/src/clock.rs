//! The wall clock, read in one place.

use std::time::SystemTime;

use controller_core::Timestamp;

/// Milliseconds since the epoch; the one clock the state machine's times come from.
pub fn clock() -> Timestamp {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Timestamp(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}
