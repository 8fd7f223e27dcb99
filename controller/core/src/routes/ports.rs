//! Whether a running task accepts connections on the ports that its service's routes lead to. Its agent finds that out.
//!
//! A closed port keeps requests of its routes away, and an update or a move waits for it. It never ends a task: one wrong
//! route must not take away the service's other routes, its published ports or its name.

use crate::{
    object::{Task, TaskState},
    state::State,
};

/// Of all the ports of a task that routes lead to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortState {
    /// None is known to be closed.
    Open,
    /// One is closed, and may still open.
    Awaited,
    /// One is closed, and has had its time.
    TimedOut,
}

impl State {
    /// The ports that the agent of a task is to check.
    #[must_use]
    pub fn route_ports(&self, task: &Task) -> Vec<u16> {
        let ports = self.service(&task.service).map(|service| service.spec.route_ports()).unwrap_or_default();
        if ports.is_empty() || self.records_route_ports() { ports } else { Vec::new() }
    }

    /// A port counts only while a route leads to it.
    #[must_use]
    pub fn port_state(&self, task: &Task) -> PortState {
        let closed = &task.route_ports.closed;
        let may_be_closed = task.state == TaskState::Running && !closed.is_empty();
        match may_be_closed && self.route_ports(task).iter().any(|port| closed.contains(port)) {
            true if task.route_ports.timed_out => PortState::TimedOut,
            true => PortState::Awaited,
            false => PortState::Open,
        }
    }

    /// Whether the agent of a running task is yet to report on a port, as just after a route has changed. Older agents
    /// never do.
    #[must_use]
    pub fn has_unchecked_port(&self, task: &Task) -> bool {
        let said = &task.route_ports;
        let node = task.node.and_then(|id| self.node(&id));
        node.is_some_and(|node| node.description.agent_generation >= 7)
            && self
                .route_ports(task)
                .iter()
                .any(|port| !said.open.contains(port) && !said.closed.contains(port))
    }

    /// Orders the tasks of a slot; the greatest is the one to keep.
    pub(crate) fn rank(&self, task: &Task) -> (bool, bool, u64) {
        let serves = task.takes_connections();
        (serves, serves && self.port_state(task) == PortState::Open, task.made_in)
    }
}
