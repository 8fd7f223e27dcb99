//! Keeps a watch going across a restart of the controller. The change that is waited for is durable, so whoever waits
//! for its effect can wait for the controller too.

use std::time::{Duration, Instant};

use tonic::{Code, Status};

use crate::connect::root_cause;
use crate::error::{CommandError, Kind};

/// How long the controllers may be unreachable before a watch fails.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_DELAY: Duration = Duration::from_millis(300);

/// Runs `watch` again whenever it has lost the controller. `watch` sets its argument to the time of each message that it
/// receives; the timeout counts from there.
///
/// # Errors
/// Those of `watch`; [`Kind::Unavailable`] only after the timeout.
pub async fn retry_watch<T>(
    mut watch: impl AsyncFnMut(&mut Instant) -> Result<T, CommandError>,
) -> Result<T, CommandError> {
    let mut last_contact = Instant::now();
    loop {
        match watch(&mut last_contact).await {
            Err(error) if error.kind == Kind::Unavailable && last_contact.elapsed() < RECONNECT_TIMEOUT => {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            outcome => return outcome,
        }
    }
}

/// The error of a failed watch. A connection that breaks during a stream has no gRPC code of its own, so several codes
/// become [`Kind::Unavailable`].
pub fn connection_lost(status: Status) -> CommandError {
    match status.code() {
        Code::Unknown | Code::Internal | Code::Cancelled | Code::Unavailable => {
            let cause = std::error::Error::source(&status).map(root_cause);
            let cause = cause.unwrap_or_else(|| status.message().to_owned());
            CommandError::new(Kind::Unavailable, format!("lost the connection to the controller ({cause})"))
        }
        _ => status.into(),
    }
}

/// The error of a watch whose stream ended normally, as it does when a controller shuts down.
pub fn watch_ended() -> CommandError {
    CommandError::new(Kind::Unavailable, "the controller ended the watch")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_watch_is_retried_after_a_lost_connection_but_not_after_a_refusal() {
        let mut failures = vec![Status::ok("unused"), Status::not_found("gone"), Status::unknown("reset")];
        let outcome: Result<(), _> = retry_watch(async |last_contact: &mut Instant| {
            *last_contact = Instant::now();
            Err(connection_lost(failures.pop().unwrap()))
        })
        .await;
        assert_eq!((outcome.unwrap_err().kind, failures.len()), (Kind::NotFound, 1));
    }
}
