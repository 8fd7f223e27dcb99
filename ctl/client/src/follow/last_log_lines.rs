//! The last log lines of the tasks that a failed change started. They usually say why it failed.

use std::time::Duration;

use proto::v1::{ListTasksRequest, ServiceLogsRequest, Task, TaskState};
use tokio::task::JoinSet;

use crate::connect::Control;

/// How many lines are enough to see a cause.
const MAX_LINES: usize = 8;
/// How many of the newest tasks are read.
const MAX_TASKS: usize = 16;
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
    let mut tasks = control.list_tasks(request).await?.into_inner().tasks;
    let is_new_and_not_running =
        |task: &Task| task.created_at_ms >= since_ms && task.state != TaskState::Running as i32;
    // What a task wrote when the rollback stopped it would hide the lines of those that failed.
    let has_own_lines =
        |task: &Task| task.state() >= TaskState::Starting && task.state() != TaskState::Shutdown;
    tasks.retain(|task| is_new_and_not_running(task) && has_own_lines(task));
    tasks.sort_by_key(|task| task.created_at_ms);
    // Each by itself, so that only its node is asked.
    let calls = tasks
        .into_iter()
        .rev()
        .take(MAX_TASKS)
        .map(|task| read_task(control.clone(), service.to_owned(), task));
    let mut calls: JoinSet<_> = calls.collect();
    while let Some(Ok(read)) = calls.join_next().await {
        lines.extend(read.unwrap_or_default());
    }
    Ok(())
}

async fn read_task(
    mut control: Control,
    service: String,
    task: Task,
) -> Result<Vec<(u64, String)>, tonic::Status> {
    let request = ServiceLogsRequest {
        service: task.service_id.clone(),
        task: task.id.clone(),
        tail: u32::try_from(MAX_LINES).ok(),
        ..ServiceLogsRequest::default()
    };
    let mut answers = control.service_logs(request).await?.into_inner();
    let mut lines = Vec::new();
    while let Ok(Some(answer)) = answers.message().await {
        // An older controller sends the lines of all tasks.
        let Some(line) = answer.line.filter(|_| answer.task_id == task.id) else { continue };
        let text = String::from_utf8_lossy(&line.data);
        lines.push((line.time_ns, format!("{service}.{} | {text}", answer.slot)));
    }
    Ok(lines)
}
