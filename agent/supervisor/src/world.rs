//! What the supervisor acts on: the containers of this host's tasks, or in tests
//! something that behaves like them.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::v1::TaskAssignment;
use tokio_util::sync::CancellationToken;

use agent_task::machine::Seen;
use agent_task::overlap::Writer;
use agent_task::ports::Probe;

/// Why a piece of work on a task's container failed.
#[derive(Debug)]
pub struct Failure {
    /// A sentence for the person who reads `ctl service ps`.
    pub reason: String,
    /// Of a failed start, as in `ctl run`: 127 when the program is not found, 126 when it is not executable, else 125.
    pub exit_code: Option<i32>,
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self { reason, exit_code: None }
    }
}

/// The containers of tasks.
///
/// Each piece of work may be repeated: an agent that was killed in the middle
/// does the same again, and finds it done or half done. Errors are sentences
/// for the person who reads `ctl service ps`.
pub trait World: Send + Sync + 'static {
    /// The container of a task, as it is now.
    fn see(&self, task_id: &str) -> Seen;

    /// Every task that has a container here.
    fn tasks(&self) -> Vec<String>;

    /// Every container that mounts data writable, whether it is a task's or not.
    fn writers(&self) -> Vec<Writer>;

    /// Why a volume, or a disk that is not mounted, keeps the container of a task from starting now.
    fn volume_wait_reason(&self, _task: &TaskAssignment) -> Option<String> {
        None
    }

    /// The volumes of a stack's task that its slot keeps.
    fn slot_volumes(&self, task: &TaskAssignment) -> Vec<String>;

    /// Records the service and revision of containers from before an upgrade, so that their logs are found by them.
    fn adopt_logs(&self, _tasks: &[TaskAssignment]) {}

    /// Gives the slots of these tasks of stacks the anonymous volumes of containers that were created without
    /// stack rules. Nothing else is being done for these tasks meanwhile.
    fn adopt_volumes(&self, tasks: &[Arc<TaskAssignment>]) -> impl Future<Output = ()> + Send;

    /// Gets the image if it is missing and makes the container. Gives up early,
    /// with an error that nobody reads, when `cancel` fires.
    fn prepare(
        &self,
        task: Arc<TaskAssignment>,
        cancel: CancellationToken,
    ) -> impl Future<Output = Result<(), String>> + Send;

    /// Starts the container. When this answers, its published ports lead to it.
    fn start(&self, task: Arc<TaskAssignment>) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Records whether a task may be resumed after the next boot.
    fn set_resumable(&self, _task_id: &str, _may_resume: bool) {}

    /// Forgets that for all tasks but these.
    fn keep_resumable_only(&self, _task_ids: &BTreeSet<&str>) {}

    /// The recorded tasks whose containers went down with the host, and are the newest of their slots.
    fn tasks_to_resume(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether nothing keeps the container of such a task from starting now.
    fn can_resume(&self, _task_id: &str) -> bool {
        false
    }

    /// Starts the container of such a task again.
    fn resume(&self, _task_id: &str) -> impl Future<Output = Result<(), Failure>> + Send {
        async { Ok(()) }
    }

    /// Runs commands in the running container, until one fails.
    fn run_hooks(
        &self,
        _task_id: &str,
        _hooks: &[proto::v1::Hook],
    ) -> impl Future<Output = Result<(), String>> + Send {
        async { Ok(()) }
    }

    /// Tries to connect to these ports of the running container.
    fn probe(&self, task: &TaskAssignment, ports: Vec<u32>) -> impl Future<Output = Probe> + Send;

    /// Whether work on containers is queueing for the kernel, so that more at once would only wait longer.
    fn is_congested(&self) -> bool {
        false
    }

    /// Waits until no new connection is sent to the container.
    fn drain(&self, _task: &TaskAssignment) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Stops the container, gently first.
    fn stop(&self, task_id: &str) -> impl Future<Output = Result<(), String>> + Send;

    /// The same, without waiting for a stop signal that the container's first process cannot hear.
    fn stop_promptly(&self, task_id: &str) -> impl Future<Output = Result<(), String>> + Send {
        self.stop(task_id)
    }

    /// Removes what is left of it.
    fn remove(&self, task_id: &str) -> impl Future<Output = Result<(), String>> + Send;
}
