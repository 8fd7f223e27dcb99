//! How long the synced writes of the Raft log take, as a histogram for the whole process.

use std::time::Duration;

use parking_lot::Mutex;

static TIMES: Mutex<SyncTimes> =
    Mutex::new(SyncTimes { counts: [0; SyncTimes::BOUNDS.len() + 1], sum: Duration::ZERO });

/// A histogram of how long syncs of the Raft log took.
#[derive(Clone, Copy, Debug)]
pub struct SyncTimes {
    /// The writes in each bucket, not cumulative.
    pub counts: [u64; Self::BOUNDS.len() + 1],
    /// The time of all syncs together.
    pub sum: Duration,
}

impl SyncTimes {
    /// The upper bounds of the buckets, in seconds.
    pub const BOUNDS: [f64; 13] =
        [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0];

    /// The histogram since this process started.
    pub fn current() -> Self {
        *TIMES.lock()
    }

    pub(super) fn record(time: Duration) {
        let mut times = TIMES.lock();
        times.counts[Self::BOUNDS.partition_point(|bound| *bound < time.as_secs_f64())] += 1;
        times.sum += time;
    }
}
