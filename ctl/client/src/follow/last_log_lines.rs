//! The last log lines of the tasks that a failed change started. They usually say why it failed.

mod excerpt;

use std::time::Duration;

use proto::v1::{ListTasksRequest, ServiceLogsRequest, Task, TaskState};
use tokio::task::JoinSet;

use crate::connect::Control;

/// How many lines of each task are read: an error may be above hundreds of stack frames.
const READ_LINES: u32 = 500;
/// How many lines of the newest task are shown.
const SHOWN_LINES: usize = 40;
/// How many lines of the first task are shown, if that ended differently.
const SHOWN_LINES_OF_FIRST: usize = 10;
/// How many of the newest tasks are read.
const MAX_TASKS: usize = 16;
/// The nodes that have the logs may be down.
const TIMEOUT: Duration = Duration::from_secs(2);

struct Log {
    task: Task,
    lines: Vec<String>,
}

/// The last lines of the newest of a service's tasks that were created since `since_ms` and do not run, each after the replica
/// that wrote it. Stack frames are folded. Empty if they cannot be read.
pub async fn last_log_lines(control: &mut Control, service: &str, since_ms: u64) -> Vec<String> {
    let mut logs = Vec::new();
    // Lines that arrived before an error or the timeout are still worth showing.
    let _ = tokio::time::timeout(TIMEOUT, read(control, service, since_ms, &mut logs)).await;
    logs.retain(|log| !log.lines.is_empty());
    // A task that is still starting has not come to its error yet.
    logs.sort_by_key(|log| (log.task.state() > TaskState::Running, log.task.created_at_ms));

    let Some(newest) = logs.last() else { return Vec::new() };
    let show = |log: &Log, most: usize| -> Vec<String> {
        let lines = excerpt::of(&log.lines, most).into_iter();
        lines.map(|line| format!("{service}.{} | {line}", log.task.slot)).collect()
    };

    // Later tasks often fail on what the first has left.
    let first = logs.iter().find(|log| log.task.state() > TaskState::Running);
    match first.filter(|first| !excerpt::end_alike(&first.lines, &newest.lines)) {
        Some(first) => {
            [show(first, SHOWN_LINES_OF_FIRST), vec!["...".to_owned()], show(newest, SHOWN_LINES)].concat()
        }
        None => show(newest, SHOWN_LINES),
    }
}

async fn read(
    control: &mut Control,
    service: &str,
    since_ms: u64,
    logs: &mut Vec<Log>,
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
    let calls = tasks.into_iter().rev().take(MAX_TASKS).map(|task| read_task(control.clone(), task));
    let mut calls: JoinSet<_> = calls.collect();
    while let Some(Ok(read)) = calls.join_next().await {
        logs.extend(read);
    }
    Ok(())
}

async fn read_task(mut control: Control, task: Task) -> Result<Log, tonic::Status> {
    let request = ServiceLogsRequest {
        service: task.service_id.clone(),
        task: task.id.clone(),
        tail: Some(READ_LINES),
        ..ServiceLogsRequest::default()
    };
    let mut answers = control.service_logs(request).await?.into_inner();

    let mut lines = Vec::new();
    while let Ok(Some(answer)) = answers.message().await {
        // An older controller sends the lines of all tasks.
        let Some(line) = answer.line.filter(|_| answer.task_id == task.id) else { continue };
        lines.push(String::from_utf8_lossy(&line.data).into_owned());
    }
    Ok(Log { task, lines })
}
