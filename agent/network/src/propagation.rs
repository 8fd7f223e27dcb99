//! Waiting for a change to an overlay network, which the controllers decide and a node learns a moment later.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// How long a change may take from the controllers to this node, or back.
pub const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns once `has_arrived` holds, or after [`PROPAGATION_TIMEOUT`].
pub async fn wait_until(has_arrived: impl Fn() -> bool) {
    let deadline = Instant::now() + PROPAGATION_TIMEOUT;
    while !has_arrived() && Instant::now() < deadline {
        sleep(Duration::from_millis(10)).await;
    }
}
