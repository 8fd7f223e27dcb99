//! The logs of a service's tasks, continued on another controller when the connection is lost.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Instant;

use proto::v1::{ServiceLogsRequest, ServiceLogsResponse};
use tonic::Status;

use super::reconnect::{connection_lost, retry_watch};
use crate::connect::Control;
use crate::error::CommandError;

/// Hands each log entry to `receive` once, until the logs end or `receive` breaks.
///
/// # Errors
/// When there is no such service, or the controllers stay unreachable.
pub async fn logs(
    control: &mut Control,
    request: &ServiceLogsRequest,
    mut receive: impl FnMut(ServiceLogsResponse) -> ControlFlow<()>,
) -> Result<ControlFlow<()>, CommandError> {
    let failed = |status: Status| if request.follow { connection_lost(status) } else { status.into() };
    let mut cursor = Cursor::default();
    retry_watch(async |last_contact: &mut Instant| {
        let mut entries = control.service_logs(cursor.resume(request)).await.map_err(failed)?.into_inner();
        loop {
            let next = entries.message().await;
            // Tasks may log nothing for hours, so an error also shows that the controller was there until now.
            *last_contact = Instant::now();
            let Some(entry) = next.map_err(failed)? else { return Ok(ControlFlow::Continue(())) };
            let is_new = entry.line.as_ref().is_some_and(|line| cursor.advance(&entry.task_id, line.time_ns));
            if is_new && receive(entry).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
    })
    .await
}

/// The time of the last entry of each task.
#[derive(Default)]
struct Cursor {
    last: BTreeMap<String, u64>,
    /// `last` when the current stream was opened. Within one stream, entries may have equal times.
    at_resume: BTreeMap<String, u64>,
}

impl Cursor {
    /// The request for everything that has not been delivered yet.
    fn resume(&mut self, request: &ServiceLogsRequest) -> ServiceLogsRequest {
        self.at_resume.clone_from(&self.last);
        match self.last.values().min() {
            Some(oldest) => ServiceLogsRequest { since_ns: Some(*oldest), tail: None, ..request.clone() },
            None => request.clone(),
        }
    }

    /// Records an entry; false if an earlier stream has delivered it.
    fn advance(&mut self, task: &str, time_ns: u64) -> bool {
        let is_new = self.at_resume.get(task).is_none_or(|last| time_ns > *last);
        if is_new {
            self.last.insert(task.to_owned(), time_ns);
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_stream_starts_at_the_slowest_task_and_repeats_nothing() {
        let request = ServiceLogsRequest { tail: Some(5), ..ServiceLogsRequest::default() };
        let mut cursor = Cursor::default();
        assert_eq!(cursor.resume(&request), request);
        assert!(cursor.advance("a", 10) && cursor.advance("a", 10) && cursor.advance("b", 20));
        let resumed = cursor.resume(&request);
        assert_eq!((resumed.since_ns, resumed.tail), (Some(10), None));
        assert!(!cursor.advance("a", 10) && !cursor.advance("b", 15));
        assert!(cursor.advance("a", 15) && cursor.advance("c", 15));
    }
}
