//! What the agent reports of a task: its state and what belongs to it.

use proto::v1::{RoutePorts, TaskState, TaskStatus};

/// A state with the details that go with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// Where the task is; only ever grows.
    pub state: TaskState,
    /// Since when, milliseconds since 1970.
    pub at_ms: u64,
    /// What is happening.
    pub message: String,
    /// The message quotes a failing health check.
    pub has_check_output: bool,
    /// Why it failed; empty unless it did.
    pub error: String,
    /// How it exited, once it has.
    pub exit_code: Option<i32>,
    /// The container's address while it runs.
    pub address: String,
    /// Its first process while it runs.
    pub pid: u32,
    /// The volumes that its slot keeps, once it is prepared.
    pub slot_volumes: Vec<String>,
    /// Of a running task that routes lead to.
    pub route_ports: Option<RoutePorts>,
    /// The program that the health check of a running task cannot find.
    pub missing_check_program: String,
    /// See [`crate::machine::Ended::was_signalled`].
    pub was_signalled: bool,
}

impl Status {
    /// A state that needs no details.
    pub fn plain(state: TaskState, at_ms: u64, message: &str) -> Self {
        Self {
            state,
            at_ms,
            message: message.to_owned(),
            has_check_output: false,
            error: String::new(),
            exit_code: None,
            address: String::new(),
            pid: 0,
            slot_volumes: Vec::new(),
            route_ports: None,
            missing_check_program: String::new(),
            was_signalled: false,
        }
    }

    /// The same as it travels.
    pub fn to_wire(&self, task_id: &str) -> TaskStatus {
        TaskStatus {
            task_id: task_id.to_owned(),
            state: self.state.into(),
            at_ms: self.at_ms,
            message: self.message.clone(),
            error: self.error.clone(),
            exit_code: self.exit_code,
            address: self.address.clone(),
            pid: self.pid,
            slot_volumes: self.slot_volumes.clone(),
            route_ports: self.route_ports.clone(),
            missing_check_program: self.missing_check_program.clone(),
            was_signalled: self.was_signalled,
        }
    }
}
