//! Tells long calls that the controller stops, and limits how long they may take to end.

use std::time::Duration;

use tokio::sync::watch;

/// How long open calls may take to end when the controller stops.
pub const GRACE: Duration = Duration::from_secs(2);

/// How much of that a forwarded call waits for its answer; the rest is for telling its caller.
const FORWARDED_GRACE: Duration = Duration::from_millis(1_500);

/// Tells long calls that the controller stops.
#[derive(Clone, Debug)]
pub struct Closing(pub watch::Receiver<bool>);

impl Closing {
    /// Returns when the controller stops.
    pub async fn closed(&self) {
        // An error means that the server is gone already.
        let _ = self.0.clone().wait_for(|closing| *closing).await;
    }

    /// The answer to a forwarded call; `None` if the controller stops and it does not come in time. The call itself may be
    /// what stops this controller, as a demotion does.
    pub async fn finish<T>(&self, call: impl Future<Output = T>) -> Option<T> {
        let overdue = async {
            self.closed().await;
            tokio::time::sleep(FORWARDED_GRACE).await;
        };
        tokio::select! {
            biased;
            answer = call => Some(answer),
            () = overdue => None,
        }
    }
}
