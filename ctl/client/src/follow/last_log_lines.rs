//! The last log lines of the tasks that a failed change started. They usually say why it failed.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::v1::{ListTasksRequest, ServiceLogsRequest, Task, TaskState};

use crate::connect::Control;

/// How many lines are enough to see a cause.
const MAX_LINES: usize = 8;
/// The nodes that have the logs may be down.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The last lines of a service's tasks that were created since `since_ms` and do not run, each after the replica that
/// wrote it. Empty if they cannot be read.
pub async fn last_log_lines(control: &mut Control, service: &str, since_ms: u64) -> Vec<String> {
    let mut lines = Vec::new();
    // Lines that arrived before an error or the timeout are still worth showing.
    let _ = tokio::time::timeout(TIMEOUT, read(control, service, since_ms, &mut lines)).await;
    lines.sort();
    let surplus = lines.len().saturating_sub(MAX_LINES);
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
    let is_new_and_not_running =
        |task: &Task| task.created_at_ms >= since_ms && task.state != TaskState::Running as i32;
    let ids: BTreeSet<String> =
        tasks.into_iter().filter(is_new_and_not_running).map(|task| task.id).collect();
    if ids.is_empty() {
        return Ok(());
    }
    let tail = u32::try_from(MAX_LINES).ok();
    let request = ServiceLogsRequest { service: service.to_owned(), tail, ..ServiceLogsRequest::default() };
    let mut answers = control.service_logs(request).await?.into_inner();
    while let Some(answer) = answers.message().await? {
        let Some(line) = answer.line.filter(|_| ids.contains(&answer.task_id)) else { continue };
        let text = String::from_utf8_lossy(&line.data).into_owned();
        lines.push((line.time_ns, format!("{service}.{} | {text}", answer.slot)));
    }
    Ok(())
}
