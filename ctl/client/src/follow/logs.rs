//! The logs of a service's tasks, continued on another controller when the connection is lost.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::{Instant, SystemTime};

use proto::v1::{ServiceLogsRequest, ServiceLogsResponse};
use tonic::Status;

use super::reconnect::{connection_lost, retry_watch};
use crate::connect::Control;
use crate::error::{CommandError, Kind};

/// Hands each line and notice to `receive` once, until the logs end or `receive` breaks.
///
/// # Errors
/// When there is no such service, or the controllers stay unreachable or are too old for the request.
pub async fn logs(
    control: &mut Control,
    request: &ServiceLogsRequest,
    mut receive: impl FnMut(ServiceLogsResponse) -> ControlFlow<()>,
) -> Result<ControlFlow<()>, CommandError> {
    let failed = |status: Status| if request.follow { connection_lost(status) } else { status.into() };
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let mut cursor =
        Cursor { began_ns: u64::try_from(now.as_nanos()).unwrap_or(u64::MAX), ..Cursor::default() };
    retry_watch(async |last_contact: &mut Instant| {
        let mut entries = control.service_logs(cursor.resume(request)).await.map_err(failed)?.into_inner();
        loop {
            let next = entries.message().await;
            // Tasks may log nothing for hours, so an error also shows that the controller was there until now.
            *last_contact = Instant::now();
            let Some(entry) = next.map_err(failed)? else { return Ok(ControlFlow::Continue(())) };
            // An older controller ignores the fields that it does not know, and sends no notices.
            let is_older = entry.line.is_some() && entry.service_name.is_empty();
            if is_older && (!request.grep.is_empty() || request.revision != 0) {
                let message = "the controller is too old to search logs or to select a revision";
                return Err(CommandError::new(Kind::Invalid, message).hint("upgrade the controllers"));
            }
            cursor.has_caught_up |= entry.caught_up || is_older || !request.notices;
            let is_wanted = request.task.is_empty() || request.task == entry.task_id;
            let is_new = entry
                .line
                .as_ref()
                .is_none_or(|line| is_wanted && cursor.advance(&entry.task_id, line.time_ns));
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
    began_ns: u64,
    /// All that was wanted from before `began_ns` has been delivered.
    has_caught_up: bool,
    /// Where tasks go on that are not in `at_resume`.
    others_since_ns: u64,
}

impl Cursor {
    /// The request for everything that has not been delivered yet.
    fn resume(&mut self, request: &ServiceLogsRequest) -> ServiceLogsRequest {
        self.at_resume.clone_from(&self.last);
        if !self.has_caught_up {
            return request.clone();
        }
        if request.tail.is_some() {
            self.others_since_ns = self.began_ns;
        }
        let oldest = self.last.values().copied().fold(self.began_ns, u64::min);
        ServiceLogsRequest { since_ns: request.since_ns.max(Some(oldest)), tail: None, ..request.clone() }
    }

    /// Records an entry; false if an earlier stream has delivered it.
    fn advance(&mut self, task: &str, time_ns: u64) -> bool {
        let is_new = self.at_resume.get(task).map_or(time_ns >= self.others_since_ns, |last| time_ns > *last);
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
        let mut cursor = Cursor { began_ns: 12, ..Cursor::default() };
        assert_eq!(cursor.resume(&request), request);
        assert!(cursor.advance("a", 10) && cursor.advance("a", 10) && cursor.advance("b", 20));
        cursor.has_caught_up = true;
        let resumed = cursor.resume(&request);
        assert_eq!((resumed.since_ns, resumed.tail), (Some(10), None));
        assert!(!cursor.advance("a", 10) && !cursor.advance("b", 15) && !cursor.advance("c", 11));
        assert!(cursor.advance("a", 15) && cursor.advance("c", 15));
    }
}
