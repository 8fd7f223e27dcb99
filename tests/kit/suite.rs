//! One set of tests, two suites: `make test` checks a commit, and `make stress` searches for new faults.

use std::str::FromStr;

/// Whether this is `make stress`, which sets `ROADSTEAD_STRESS=1`.
pub fn is_stress() -> bool {
    std::env::var_os("ROADSTEAD_STRESS").is_some_and(|value| value == "1")
}

/// A number of rounds or a load: the first in `make test`, the second in `make stress`.
pub fn sized<T>(test: T, stress: T) -> T {
    if is_stress() { stress } else { test }
}

/// The number in an environment variable, or `default` if it is not set.
///
/// # Panics
/// When the variable holds something else.
#[track_caller]
pub fn setting<T: FromStr>(variable: &str, default: T) -> T {
    let Ok(text) = std::env::var(variable) else { return default };
    text.parse().unwrap_or_else(|_| panic!("{variable}={text} is not a number"))
}

/// The seed of random choices: `ROADSTEAD_SEED`, or 1. It is printed, so a failed test says how to repeat it.
pub fn seed() -> u64 {
    let seed = setting("ROADSTEAD_SEED", 1);
    eprintln!("ROADSTEAD_SEED={seed}");
    seed
}
