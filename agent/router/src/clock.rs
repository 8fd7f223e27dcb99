//! Monotonic time as a number, which fits in an atomic.

use rustix::time::{ClockId, clock_gettime};

fn read(clock: ClockId) -> u64 {
    let time = clock_gettime(clock);
    time.tv_sec.unsigned_abs() * 1_000_000_000 + time.tv_nsec.unsigned_abs()
}

/// Nanoseconds since the host started.
pub(crate) fn nanos() -> u64 {
    read(ClockId::Monotonic)
}

/// Milliseconds since the host started, as of the kernel's last tick: enough for timeouts, and much cheaper to read.
pub(crate) fn millis() -> u64 {
    read(ClockId::MonotonicCoarse) / 1_000_000
}
