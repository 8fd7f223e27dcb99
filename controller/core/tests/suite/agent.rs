//! A fake agent: takes the assignment set of its node and moves its tasks, one state per turn.

use std::collections::{BTreeMap, BTreeSet};

use controller_core::{
    Desired, NodeId, RoutePorts, State, TaskId, TaskState, TaskStatus,
    assign::{Assignment, AssignmentSet, SentTasks, assignments},
};

/// What the agent does with tasks of an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Behaviour {
    /// Runs until told otherwise.
    Run,
    /// Is rejected while it is prepared.
    Reject,
    /// Runs for one turn, then exits with code 1.
    Crash,
    /// Runs for one turn, then exits with code 0.
    Finish,
    /// Is never healthy: it stays starting.
    Sick,
}

/// Turns a container takes to stop, longer than it takes to start: an overlap would show.
const STOP_TURNS: u32 = 4;

/// One agent. What it knows comes from differences of assignment sets, as over a stream.
#[derive(Debug, Default)]
pub(crate) struct Agent {
    known: AssignmentSet,
    sent: SentTasks,
    tasks: BTreeMap<TaskId, TaskState>,
    stopping: BTreeMap<TaskId, u32>,
    /// For how many turns each task that routes lead to has run.
    probed: BTreeMap<TaskId, u32>,
    pub(crate) doomed: BTreeSet<TaskId>,
    pub(crate) connected: bool,
    /// Whether the next report holds every task: the first one of a session does, since reports that the
    /// leader before had not written yet are lost with it.
    pub(crate) fresh: bool,
}

pub(crate) fn status(task: TaskId, state: TaskState) -> TaskStatus {
    TaskStatus::plain(task, state)
}

impl Agent {
    pub(crate) fn connected() -> Self {
        Self { connected: true, ..Self::default() }
    }

    /// Whether the agent is aware of a task that has not ended.
    pub(crate) fn runs(&self, task: &TaskId) -> bool {
        self.tasks.get(task).is_some_and(|state| !state.is_finished())
    }

    /// Takes the difference to what the State wants of its node.
    pub(crate) fn receive(&mut self, state: &State, node: &NodeId) {
        let wanted = assignments(state, node);
        let change = self.sent.advance(state, node);
        for task in &change.remove {
            self.tasks.remove(task);
            self.stopping.remove(task);
        }
        for assignment in change.update {
            self.tasks.entry(assignment.task).or_insert(assignment.state);
            self.known.tasks.insert(assignment.task, assignment);
        }
        self.known.tasks.retain(|task, _| wanted.tasks.contains_key(task));
    }

    /// Moves every task by one state and says what changed.
    pub(crate) fn turn(&mut self, behaviour: impl Fn(&str) -> Behaviour) -> Vec<TaskStatus> {
        let mut reports = Vec::new();
        if std::mem::take(&mut self.fresh) {
            reports.extend(self.tasks.iter().map(|(task, state)| status(*task, *state)));
        }
        for (id, assignment) in &self.known.tasks {
            let Some(state) = self.tasks.get_mut(id).filter(|state| !state.is_finished()) else { continue };
            let image = &assignment.spec.container.image;
            let behaviour = behaviour(image);
            let mut report = status(*id, *state);
            let next = if assignment.desired >= Desired::Shutdown {
                let turns = self.stopping.entry(*id).or_default();
                *turns += 1;
                (*state < TaskState::Starting || *turns >= STOP_TURNS).then_some(TaskState::Shutdown)
            } else if self.doomed.remove(id) {
                report.error = "killed".into();
                report.exit_code = Some(137);
                Some(TaskState::Failed)
            } else {
                forward(*state, assignment.desired, behaviour, &mut report)
            };
            let is_routed =
                next.unwrap_or(*state) == TaskState::Running && !assignment.route_ports.is_empty();
            if is_routed {
                let turns = self.probed.entry(*id).or_default();
                *turns += 1;
                report.route_ports = route_ports(assignment, *turns);
                report.message = format!("closed: {:?}", report.route_ports.closed);
            }
            if let Some(next) = next.or(is_routed.then_some(*state)) {
                *state = next;
                report.state = next;
                if next >= TaskState::Ready && assignment.stack.is_some() && image.starts_with("with-volume")
                {
                    report.slot_volumes =
                        vec![format!("{}.{}.data", assignment.spec.service_name, assignment.slot)];
                }
                reports.push(report);
            }
        }
        reports
    }
}

/// A program listens on port 80 after 20 turns, or on the port that ends the name of its image (`good:81`).
fn route_ports(assignment: &Assignment, turns: u32) -> RoutePorts {
    let own =
        assignment.spec.container.image.rsplit(':').next().and_then(|port| port.parse().ok()).unwrap_or(80);
    let (open, closed): (Vec<u16>, Vec<u16>) =
        assignment.route_ports.iter().partition(|port| **port == own && turns > 20);
    RoutePorts { open, timed_out: turns > 40 && !closed.is_empty(), closed }
}

fn forward(
    state: TaskState,
    desired: Desired,
    behaviour: Behaviour,
    report: &mut TaskStatus,
) -> Option<TaskState> {
    match state {
        TaskState::New | TaskState::Pending | TaskState::Assigned => Some(TaskState::Accepted),
        TaskState::Accepted => Some(TaskState::Preparing),
        TaskState::Preparing if behaviour == Behaviour::Reject => {
            report.error = "no such image".into();
            Some(TaskState::Rejected)
        }
        TaskState::Preparing => Some(TaskState::Ready),
        TaskState::Ready if desired < Desired::Running => None,
        TaskState::Ready => Some(TaskState::Starting),
        TaskState::Starting if behaviour == Behaviour::Sick => None,
        TaskState::Starting => {
            report.pid = 100;
            Some(TaskState::Running)
        }
        TaskState::Running if behaviour == Behaviour::Crash => {
            report.exit_code = Some(1);
            Some(TaskState::Failed)
        }
        TaskState::Running if behaviour == Behaviour::Finish => {
            report.exit_code = Some(0);
            Some(TaskState::Complete)
        }
        _ => None,
    }
}
