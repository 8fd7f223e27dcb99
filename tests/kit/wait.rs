//! Waiting for a condition, and saying what was seen instead when it does not come.

use std::time::Duration;

use tokio::time::Instant;

/// The timeout for what must happen. It only bounds a hang: no test asserts how fast the machine is.
pub const SOON: Duration = Duration::from_secs(120);

const MIN_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// The longest pause where a probe starts no program, or where the moment matters.
const SHORT_PAUSE: Duration = Duration::from_millis(50);
/// The most that one poll counts towards a timeout: while the whole machine was stalled, nothing could become true.
const MAX_STEP: Duration = Duration::from_secs(5);

/// The pauses between polls. Each is half of the time waited so far, so a short wait ends promptly and a long one costs little.
struct Backoff {
    timeout: Duration,
    waited: Duration,
    last_poll: Instant,
}

impl Backoff {
    fn new(timeout: Duration) -> Self {
        Self { timeout, waited: Duration::ZERO, last_poll: Instant::now() }
    }

    /// The pause after a poll that failed; `None` after the timeout.
    fn next(&mut self) -> Option<Duration> {
        let is_in_time = self.waited <= self.timeout;
        self.waited += std::mem::replace(&mut self.last_poll, Instant::now()).elapsed().min(MAX_STEP);
        is_in_time.then(|| (self.waited / 2).clamp(MIN_PAUSE, MAX_PAUSE))
    }
}

/// Polls `probe` until it succeeds, and returns its value.
///
/// # Panics
/// After `timeout`, with `what` and the last error.
#[track_caller]
pub fn until<T>(what: &str, timeout: Duration, probe: impl FnMut() -> Result<T, String>) -> T {
    poll(what, timeout, MAX_PAUSE, probe)
}

/// As [`until`], at least every 50 ms: for measuring a time, or for catching a state that soon passes.
///
/// # Panics
/// After `timeout`, with `what` and the last error.
#[track_caller]
pub fn closely<T>(what: &str, timeout: Duration, probe: impl FnMut() -> Result<T, String>) -> T {
    poll(what, timeout, SHORT_PAUSE, probe)
}

#[track_caller]
fn poll<T>(
    what: &str,
    timeout: Duration,
    max_pause: Duration,
    mut probe: impl FnMut() -> Result<T, String>,
) -> T {
    let mut backoff = Backoff::new(timeout);
    loop {
        let error = match probe() {
            Ok(value) => return value,
            Err(error) => error,
        };
        let Some(pause) = backoff.next() else { panic!("{what}: {error}; not within {timeout:?}") };
        std::thread::sleep(pause.min(max_pause));
    }
}

/// Polls a condition that is cheap to check, until it holds.
///
/// # Panics
/// After [`SOON`].
#[track_caller]
pub fn until_true(what: &str, mut holds: impl FnMut() -> bool) {
    closely(what, SOON, || if holds() { Ok(()) } else { Err("false".to_owned()) });
}

/// As [`until_true`], for async tests. It follows a paused clock.
///
/// # Panics
/// After [`SOON`].
pub async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let mut backoff = Backoff::new(SOON);
    while !holds().await {
        let Some(pause) = backoff.next() else { panic!("{what}: not within {SOON:?}") };
        tokio::time::sleep(pause.min(SHORT_PAUSE)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_short_wait_ends_promptly_and_a_long_one_polls_once_a_second() {
        for (millis, max_delay, max_polls) in [(20, 10, 6), (60_000, 1_000, 80)] {
            let due = Instant::now() + Duration::from_millis(millis);
            let mut polls = 0;
            let mut backoff = Backoff::new(SOON);
            while Instant::now() < due {
                polls += 1;
                tokio::time::advance(backoff.next().unwrap()).await;
            }
            assert!(due.elapsed().as_millis() <= max_delay, "{:?} late", due.elapsed());
            assert!(polls <= max_polls, "{polls} polls");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_of_the_machine_is_no_timeout() {
        let mut backoff = Backoff::new(SOON);
        tokio::time::advance(SOON * 2).await;
        assert!(backoff.next().is_some() && backoff.next().is_some());
    }

    #[test]
    #[should_panic(expected = "the port opens: refused; not within")]
    fn a_timeout_quotes_the_last_error() {
        until("the port opens", Duration::ZERO, || Err::<(), _>("refused".to_owned()));
    }
}
