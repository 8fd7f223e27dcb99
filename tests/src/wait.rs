//! Waiting for something to become true, and saying what it was when it did not.

use std::time::{Duration, Instant};

/// The deadline for what must happen. It only bounds a hang: no test asserts how fast the machine is.
pub const SOON: Duration = Duration::from_secs(120);

/// The most that counts between two looks: while the whole machine was held up, nothing could become true.
const MAX_STEP: Duration = Duration::from_secs(5);

/// Polls `probe` every 50 ms until it answers; panics with `what` and the last
/// refusal after `timeout`.
///
/// # Panics
/// When the time is over.
#[track_caller]
pub fn until<T>(what: &str, timeout: Duration, mut probe: impl FnMut() -> Result<T, String>) -> T {
    let mut waited = Duration::ZERO;
    loop {
        let begun = Instant::now();
        match probe() {
            Ok(value) => return value,
            Err(last) if waited > timeout => panic!("{what}: {last}; not within {timeout:?}"),
            Err(_) => std::thread::sleep(Duration::from_millis(50)),
        }
        waited += begun.elapsed().min(MAX_STEP);
    }
}
