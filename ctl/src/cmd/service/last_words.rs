//! What the tasks of a service wrote before they ended: why most changes fail, and it goes with the tasks.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::v1::{ListTasksRequest, ServiceLogsRequest, Task, TaskState};

use crate::client::Control;
use crate::error::CommandError;

/// How many lines are enough to see a cause.
const LINES: usize = 8;
/// Nodes may be gone, too.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The error of a change that failed, with the last lines of the tasks that it made and that do not run, each with the slot
/// that wrote it. None where nobody can tell.
pub(super) async fn told(
    error: CommandError,
    control: &mut Control,
    service: &str,
    since_ms: u64,
) -> CommandError {
    lines(control, service, since_ms).await.into_iter().fold(error, CommandError::hint)
}

/// Those lines alone.
pub(in crate::cmd) async fn lines(control: &mut Control, service: &str, since_ms: u64) -> Vec<String> {
    let mut lines = Vec::new();
    // What came until then is still worth showing.
    let _ = tokio::time::timeout(TIMEOUT, read(control, service, since_ms, &mut lines)).await;
    lines.sort();
    let surplus = lines.len().saturating_sub(LINES);
    lines.into_iter().skip(surplus).map(|(_, line)| line).collect()
}

async fn read(
    control: &mut Control,
    service: &str,
    since_ms: u64,
    lines: &mut Vec<(u64, String)>,
) -> Result<(), tonic::Status> {
    let request = ListTasksRequest { service: service.to_owned(), ..ListTasksRequest::default() };
    let tasks = control.list_tasks(request).await?.into_inner().tasks;
    let silent = |task: &Task| task.created_at_ms >= since_ms && task.state != TaskState::Running as i32;
    let ids: BTreeSet<String> = tasks.into_iter().filter(silent).map(|task| task.id).collect();
    if ids.is_empty() {
        return Ok(());
    }
    let tail = u32::try_from(LINES).ok();
    let request = ServiceLogsRequest { service: service.to_owned(), tail, ..ServiceLogsRequest::default() };
    let mut answers = control.service_logs(request).await?.into_inner();
    while let Some(answer) = answers.message().await? {
        let Some(line) = answer.line.filter(|_| ids.contains(&answer.task_id)) else { continue };
        let text = String::from_utf8_lossy(&line.data).into_owned();
        lines.push((line.time_ns, format!("{service}.{} | {text}", answer.slot)));
    }
    Ok(())
}
