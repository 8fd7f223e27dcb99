//! The leader's work on the network between the hosts: it ends a switch to encryption.

use std::time::Duration;

use controller_core::network::underlay;
use controller_core::object::underlay::{Encryption, Settings};
use tokio::time::sleep;

use crate::Context;

const SWITCH_INTERVAL: Duration = Duration::from_secs(1);

/// Runs for as long as it is polled.
pub(crate) async fn run(context: Context) {
    let mut status = context.store.status_changes();
    while status.wait_for(|status| status.leading).await.is_ok() {
        tokio::select! {
            () = finish_switches(&context) => {}
            _ = status.wait_for(|status| !status.leading) => {}
        }
    }
}

async fn finish_switches(context: &Context) {
    loop {
        sleep(SWITCH_INTERVAL).await;
        let state = context.store.state();
        if Settings::of(&state).encryption == Encryption::Switching
            && let Some(command) = underlay::finish_switch(&state, &context.observations.all())
            && let Err(error) = context.store.propose_checked(command).await
        {
            tracing::info!(%error, "cannot finish the switch to encryption yet");
        }
    }
}
