//! How long a task that gets no new connections keeps running before it is sent its stop signal.

use std::time::Duration;

use agent_engine::network::sockets;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

/// Within this time the controller tells all nodes that a task takes no new connections.
const NOTICE: Duration = Duration::from_millis(100);
/// That, and time for the last requests: many programs drop theirs at the stop signal.
const MAX_DRAIN: Duration = Duration::from_millis(400);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Other replicas serve meanwhile, so nobody waits for this.
pub(crate) async fn beside_others() {
    sleep(MAX_DRAIN).await;
}

/// The service is down until the next task runs, so this ends with the last connection to the process `pid`. Routers hold
/// requests for the next task, once they know.
pub(crate) async fn alone(pid: i32, has_routes: bool) {
    let idle = async {
        if has_routes {
            sleep(NOTICE).await;
        }
        while spawn_blocking(move || sockets::has_clients(pid)).await.unwrap_or(true) {
            sleep(POLL_INTERVAL).await;
        }
    };
    // Clients that stay longer are the program's to deal with.
    let _ = timeout(MAX_DRAIN, idle).await;
}
