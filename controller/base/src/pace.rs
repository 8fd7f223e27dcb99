//! Pauses for loops that look at much of the State after every change. With a fixed pause, a burst of n tasks would cost them
//! n times n.

use std::time::Duration;

/// A loop works for about one part in this many of its time.
const FACTOR: u32 = 20;

/// How long to pause after work that took `spent`.
pub fn pause(spent: Duration, min: Duration, max: Duration) -> Duration {
    spent.saturating_mul(FACTOR).clamp(min, max)
}
