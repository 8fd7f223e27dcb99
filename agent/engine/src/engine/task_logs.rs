//! The logs of tasks, which outlive their containers.

use std::sync::Arc;

use super::Engine;
use crate::container::logs::{LogRetention, TaskLogReader, TaskOrigin};

impl Engine {
    /// Limits the logs of removed tasks. Before the first call none are deleted.
    pub fn set_log_retention(&self, retention: LogRetention) {
        *self.duties.log_archive.retention.lock() = Some(retention);
    }

    /// A reader of the logs of this host's tasks, running or removed.
    pub fn task_logs(&self) -> TaskLogReader {
        TaskLogReader {
            registry: Arc::clone(&self.context.registry),
            archive: Arc::clone(&self.duties.log_archive),
            events: self.events(),
        }
    }

    /// Deletes the logs of all removed tasks.
    pub async fn clear_task_logs(&self) {
        let archive = Arc::clone(&self.duties.log_archive);
        // An error means that the runtime is shutting down.
        let _ = tokio::task::spawn_blocking(move || archive.clear()).await;
    }

    /// Deletes the logs of one stack's removed tasks.
    pub async fn clear_stack_logs(&self, stack: String) {
        let archive = Arc::clone(&self.duties.log_archive);
        // An error means that the runtime is shutting down.
        let _ = tokio::task::spawn_blocking(move || archive.clear_stack(&stack)).await;
    }

    /// Completes the containers of tasks that were created by an older agent, or for an older controller. `origin_of`
    /// gets a task's ID. The result is stored with the container's next change.
    pub fn fill_in_task_origins(&self, origin_of: impl Fn(&str) -> Option<TaskOrigin>) {
        for entry in self.context.registry.all() {
            let mut live = entry.live();
            let config = &live.record.config;
            if config.origin.as_ref().is_none_or(|origin| origin.revision == 0)
                && let Some(origin) = config.task.as_deref().and_then(&origin_of)
            {
                live.record.config.origin = Some(origin);
            }
        }
    }
}
