//! A limit of bytes per second that all streams share.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// Hands out time for bytes, in the order in which it is asked.
#[derive(Debug)]
pub struct Pace {
    /// Bytes per second.
    rate: u64,
    /// When all that was handed out will be over.
    free_at: Mutex<Instant>,
}

impl Pace {
    /// A rate limit, in bytes per second.
    pub fn new(rate: u64) -> Self {
        Self { rate: rate.max(1), free_at: Mutex::new(Instant::now()) }
    }

    /// Returns when so many bytes may be sent.
    pub async fn take(&self, bytes: usize) {
        let takes = Duration::from_nanos((bytes as u64).saturating_mul(1_000_000_000) / self.rate);
        let begins = {
            let mut free_at = self.free_at.lock();
            let begins = (*free_at).max(Instant::now());
            *free_at = begins + takes;
            begins
        };
        sleep_until(begins).await;
    }
}

#[tokio::test]
async fn streams_share_the_rate() {
    let pace = Pace::new(10_000);
    let began = Instant::now();
    let takes = (0..10).map(|_| pace.take(200));
    futures::future::join_all(takes).await;
    pace.take(0).await;
    // Never faster; slower is the machine's business.
    assert!(began.elapsed() >= Duration::from_millis(200), "{:?}", began.elapsed());
}
