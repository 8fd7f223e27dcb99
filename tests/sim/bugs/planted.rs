//! The switch of the planted bugs. No part of the product: `tests/sim/bugs/run` puts it into the pure crates of a copy.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// Whether this is the bug that the environment names.
#[must_use]
pub fn on(name: &str) -> bool {
    static BUG: OnceLock<String> = OnceLock::new();
    BUG.get_or_init(|| std::env::var("PLANTED").unwrap_or_default()) == name
}

/// Another number each time.
#[must_use]
pub fn count() -> u64 {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    COUNT.fetch_add(1, Ordering::Relaxed)
}
