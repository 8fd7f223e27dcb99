//! Removes the images that the registry's retention rules no longer keep.

use std::time::Duration;

use controller_base::clock::clock;
use controller_core::Command;
use controller_core::image::registry::retention;
use tokio::time::sleep;

use crate::Context;

const RETENTION_INTERVAL: Duration = Duration::from_secs(5);

/// Applies the rules while this controller leads.
pub(crate) async fn run(context: Context) {
    let mut status = context.store.status_changes();
    while status.wait_for(|status| status.leading).await.is_ok() {
        tokio::select! {
            () = expire(&context) => {}
            _ = status.wait_for(|status| !status.leading) => {}
        }
    }
}

async fn expire(context: &Context) {
    loop {
        for change in retention::expired(&context.store.state(), clock()) {
            let command = Command::ChangeRegistry { change: Box::new(change), at: clock() };
            if let Err(error) = context.store.propose_checked(command).await {
                tracing::debug!(%error, "expired images were not removed yet");
            }
        }
        sleep(RETENTION_INTERVAL).await;
    }
}
