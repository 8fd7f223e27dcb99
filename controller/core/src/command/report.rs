//! What agents say of their tasks.

use serde::{Deserialize, Serialize};

use crate::ids::{NodeId, TaskId};
use crate::object::task::Task;
use crate::object::{RoutePorts, TaskState};

/// What one agent observed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// Who says so. Statuses of tasks that are not placed there are ignored.
    pub node: NodeId,
    /// One per task.
    pub statuses: Vec<TaskStatus>,
}

/// What an agent observed of one of its tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskStatus {
    /// The task.
    pub task: TaskId,
    /// Where it is.
    pub state: TaskState,
    /// What is happening.
    #[serde(default)]
    pub message: String,
    /// Why it failed or was rejected.
    #[serde(default)]
    pub error: String,
    /// Of its process.
    #[serde(default)]
    pub exit_code: Option<i32>,
    /// Of the container, once known.
    #[serde(default)]
    pub address: String,
    /// On the node, once known.
    #[serde(default)]
    pub pid: u32,
    /// The anonymous volumes that its slot keeps, once it is prepared.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub slot_volumes: Vec<String>,
    /// While it runs.
    #[serde(default, skip_serializing_if = "RoutePorts::is_empty")]
    pub route_ports: RoutePorts,
    /// The task counts as running without having been healthy, because its health check cannot find this program.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub missing_check_program: String,
    /// The task has exited after somebody on its node had it stopped, so it has not completed its work.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_signalled: bool,
}

/// The most bytes of a text in a status that are kept.
const MAX_TEXT_LEN: usize = 1024;
/// The most anonymous volumes of one task that are kept track of; any one of them keeps the slot on its node.
const MAX_SLOT_VOLUMES: usize = 256;

impl TaskStatus {
    /// A state without details.
    #[must_use]
    pub fn plain(task: TaskId, state: TaskState) -> Self {
        Self {
            task,
            state,
            message: String::new(),
            error: String::new(),
            exit_code: None,
            address: String::new(),
            pid: 0,
            slot_volumes: Vec::new(),
            route_ports: RoutePorts::default(),
            missing_check_program: String::new(),
            was_signalled: false,
        }
    }

    /// The status with every text cut to a length the log can bear, between characters.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        for text in [&mut self.message, &mut self.error, &mut self.address, &mut self.missing_check_program] {
            let mut end = text.len().min(MAX_TEXT_LEN);
            while !text.is_char_boundary(end) {
                end -= 1;
            }
            text.truncate(end);
        }
        self.slot_volumes.retain(|name| container_spec::mount::is_volume_name(name));
        self.slot_volumes.truncate(MAX_SLOT_VOLUMES);
        self.route_ports.open.truncate(container_spec::route::MAX_ROUTES);
        self.route_ports.closed.truncate(container_spec::route::MAX_ROUTES);
        self
    }
}

impl Task {
    /// Whether a report says something about the task that is not known yet.
    #[must_use]
    pub fn is_news(&self, status: &TaskStatus) -> bool {
        let names_volumes = !status.slot_volumes.is_empty() && status.slot_volumes != self.slot_volumes;
        if names_volumes && status.state == self.state && status.state != TaskState::Orphaned {
            return true;
        }
        // An agent cannot say that it is gone.
        if status.state != self.state || status.state == TaskState::Orphaned {
            return status.state > self.state && status.state < TaskState::Orphaned;
        }
        status.message != self.message
            || status.error != self.error
            || status.exit_code.is_some() && status.exit_code != self.exit_code
            || !status.address.is_empty() && status.address != self.address
            || status.pid != 0 && status.pid != self.pid
            || status.state == TaskState::Running && status.route_ports != self.route_ports
            || status.missing_check_program != self.missing_check_program
    }
}
