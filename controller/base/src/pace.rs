//! Pauses for loops that look at much of the State after every change. With a fixed pause, a burst of n tasks would cost them
//! n times n.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// A loop works for about one part in this many of its time.
const FACTOR: u32 = 20;
/// After a quiet time, a [`RateLimit`] skips pauses of this length in all.
const BURST: Duration = Duration::from_millis(30);

/// How long to pause after work that took `spent`.
pub fn pause(spent: Duration, min: Duration, max: Duration) -> Duration {
    spent.saturating_mul(FACTOR).clamp(min, max)
}

/// The pauses of a loop that somebody may be waiting for. Starting one task takes a few turns, which need none.
#[derive(Debug, Default)]
pub struct RateLimit {
    /// When the pauses so far would end, had none been skipped.
    paused_until: Option<Instant>,
}

impl RateLimit {
    /// Pauses for this long, less the time that the loop has saved up.
    pub async fn pause(&mut self, length: Duration) {
        let now = Instant::now();
        let until = self.paused_until.map_or(now, |until| until.max(now)) + length;
        self.paused_until = Some(until);
        if until > now + BURST {
            sleep_until(until - BURST).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_few_turns_after_a_quiet_time_do_not_wait_and_many_keep_the_rate() {
        let mut limit = RateLimit::default();
        for (turns, expected_ms) in [(3, 0), (100, 970), (3, 0)] {
            let began = Instant::now();
            for _ in 0..turns {
                limit.pause(Duration::from_millis(10)).await;
            }
            assert_eq!(began.elapsed().as_millis(), expected_ms);
            tokio::time::sleep(Duration::from_secs(60)).await;
        }
    }
}
