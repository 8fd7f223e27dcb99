//! Waits for a service to converge, with a progress display and Ctrl-C.

pub(super) use ctl_client::follow::Change;
use ctl_client::service::awaits_promotion;
use ctl_client::{Progress, follow};

use super::waiting::Waiting;
use crate::client::Control;
use crate::error::CommandError;
use crate::output;

/// Waits until the service converges. False when Ctrl-C ended the waiting, which changes nothing else.
///
/// # Errors
/// Those of [`follow::convergence`].
pub(super) async fn wait(
    control: &mut Control,
    name: &str,
    change: &Change,
    waiting: &Waiting,
) -> Result<bool, CommandError> {
    let mut bar = waiting.progress(name);
    let show = |progress: Progress<'_>| bar.set(progress.done, progress.wanted, progress.message);
    let outcome = tokio::select! {
        outcome = follow::convergence(control, name, change, waiting.timeout(), show) => outcome.map(Some),
        _ = tokio::signal::ctrl_c() => Ok(None),
    };
    match &outcome {
        Ok(Some(service)) => {
            bar.finish();
            if awaits_promotion(service) {
                note_canary(name);
            }
        }
        Ok(None) => {
            bar.clear();
            output::note(&format!(
                "stopped waiting; the service keeps converging in the background (ctl service ps {name})"
            ));
        }
        Err(_) => bar.clear(),
    }
    outcome.map(|service| service.is_some())
}

/// Tells the user that an update has stopped at its canary, and how to go on.
pub(in crate::cmd) fn note_canary(name: &str) {
    output::note(&format!("the update of {name} has stopped at its canary"));
    output::note(&format!("  to continue:   ctl service promote {name}"));
    output::note(&format!("  to roll back:  ctl service rollback {name}"));
}
