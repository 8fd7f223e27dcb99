//! Carries out a plan of the leader, change by change.
//!
//! Between the moment a plan was made and the moment it is applied, people and agents may have changed the
//! State. Each change is therefore checked against what is there now, and left out when it no longer fits: no
//! plan, however old or wrong, can put two tasks wanted running into a slot or more onto a node than it holds.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::command::{Change, Plan};
use crate::event::Event;
use crate::generation::VARIABLES;
use crate::ids::{NodeId, ServiceId, TaskId};
use crate::membership::node;
use crate::object::{Attempts, Desired, Node, NodeStatus, Service, Task, TaskState};
use crate::refusal::Refusal;
use crate::resources::generic;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::{apply, cluster};

pub(super) fn apply(state: &mut State, plan: &Plan) -> Result<Vec<Event>, Refusal> {
    if plan.base != state.plan_seal {
        return Err(Refusal::PlanOutdated);
    }
    state.begin();
    state.plan_seal = plan.seal;
    Ok(plan.changes.iter().filter_map(|change| carry_out(state, change, plan.at)).collect())
}

/// Carries out one change, unless it does not fit.
pub(crate) fn carry_out(state: &mut State, change: &Change, at: Timestamp) -> Option<Event> {
    match change {
        Change::Node { node, status, message } => set_status(state, node, *status, message, at),
        Change::Outage { node, message } => node::set_outage(state, node, message, at),
        Change::Create { task, service, slot, desired, failures, attempts } => {
            let task =
                New { id: *task, slot: *slot, desired: *desired, failures: *failures, attempts: *attempts };
            create(state, *service, &task, at)
        }
        Change::Desire { task, desired } => desire(state, *task, *desired, at),
        Change::Claim(volume) => apply::claim(state, volume),
        Change::Volume(change) => crate::volume::cluster::apply::carry_out(state, change, at).ok()?.pop(),
        Change::Place { task, node } => place(state, *task, *node, at),
        Change::Say { task, message } => say(state, *task, message),
        Change::Orphan { task } => orphan(state, *task, at),
        Change::Forget { task } => forget(state, *task),
        Change::Schedule { service, version, next, runs } => {
            super::revision::schedule(state, *service, *version, *next, *runs, at)
        }
        Change::EndRun { service, version, timed_out } => {
            super::revision::end_run(state, *service, *version, *timed_out)
        }
        Change::Update { service, spec_version, progress } => {
            super::revision::progress(state, *service, *spec_version, progress, at)
        }
    }
}

fn set_status(
    state: &mut State,
    id: &NodeId,
    status: NodeStatus,
    message: &str,
    at: Timestamp,
) -> Option<Event> {
    let node = state.node(id).filter(|node| node.status != status)?;
    let node = Node::clone(node);
    Some(node::set_status(state, node, status, message.to_owned(), at))
}

/// What a plan says of a new task.
struct New {
    id: TaskId,
    slot: u32,
    desired: Desired,
    failures: u32,
    attempts: Attempts,
}

/// Whether a service has a slot of this number.
fn has_slot(state: &State, service: &Service, slot: u32) -> bool {
    match service.spec.mode.is_global() {
        true => state.node_by_number(slot).is_some(),
        false => (1..=service.spec.replicas).contains(&slot),
    }
}

fn create(state: &mut State, service: ServiceId, new: &New, at: Timestamp) -> Option<Event> {
    let owner = state.service(&service)?;
    let &New { id, slot, desired, failures, attempts } = new;
    let others = state.tasks_in_slot(&service, slot);
    let count = others.filter(|task| task.is_wanted() && task.desired == desired).count();
    let beside = count == 1 && desired == Desired::Running && owner.starts_first();
    let unfit = !has_slot(state, owner, slot) || desired > Desired::Running || state.task(&id).is_some();
    if unfit || count > usize::from(beside) {
        return None;
    }
    let task = Task {
        id,
        version: 0,
        service,
        slot,
        node: None,
        spec_version: owner.spec_version_of(slot),
        spec: Arc::clone(owner.template_of(slot)),
        desired,
        state: TaskState::Pending,
        since: at,
        message: String::new(),
        error: String::new(),
        exit_code: None,
        address: String::new(),
        pid: 0,
        addresses: Vec::new(),
        generic: BTreeMap::new(),
        created_at: at,
        made_in: state.version,
        running_since: None,
        failures,
        attempts,
        beside,
        moves: false,
        slot_volumes: Vec::new(),
        route_ports: crate::RoutePorts::default(),
        is_done: false,
        joined: BTreeMap::new(),
        is_draining: false,
        stop_requested_at: None,
        missing_check_program: String::new(),
        trace: owner.trace.clone(),
    };
    state.put_task(task);
    Some(Event::TaskCreated(id))
}

fn desire(state: &mut State, id: TaskId, desired: Desired, at: Timestamp) -> Option<Event> {
    let task = state.task(&id).filter(|task| task.desired < desired)?;
    let is_other = |other: &Arc<Task>| other.is_wanted() && other.desired == desired;
    if desired == Desired::Running && state.tasks_in_slot(&task.service, task.slot).any(is_other) {
        return None;
    }

    // Logs from before controllers said their generation are recognised by their agents.
    let node = task.node.and_then(|id| state.node(&id));
    let is_recorded =
        state.records(VARIABLES) && node.is_some_and(|node| node.description.agent_generation >= VARIABLES);
    let was_serving = is_recorded && task.takes_connections();

    let mut task = Task { desired, ..Task::clone(task) };
    if was_serving {
        task.stop_requested_at = Some(at);
    }
    state.put_task(task);
    Some(Event::TaskDesired { task: id, desired })
}

fn place(state: &mut State, id: TaskId, node: NodeId, at: Timestamp) -> Option<Event> {
    let task = state.task(&id).filter(|task| task.is_unplaced())?;
    let waits_there = cluster::drained_holder(state, task).is_some_and(|holder| holder.id == node);
    let target = state.node(&node).filter(|node| node.takes_tasks() || waits_there)?;
    let free = target.description.capacity.minus(state.usage(&node).reserved);
    let host_ports = task.spec.ports.iter().filter(|port| !port.is_mesh());
    let port_taken =
        host_ports.clone().any(|port| state.host_ports(&node, None).any(|held| held.overlaps(port)));
    let lacks_data = crate::volume::recorded(state, task).any(|volume| !volume.allows(&node))
        || !cluster::admit(state, task, &node);
    if lacks_data || port_taken || !task.spec.container.reservations.fits(free) {
        return None;
    }
    let generic = generic::choose(&state.free_generic(target, None), &task.spec.container.generic)?;
    let networks = state.networks_of(&task.spec);
    let owners = crate::volume::colocation::tasks_to_join(state, &task.spec, task.slot).ok()?;
    let joined = owners.iter().map(|owner| (owner.spec.service_name.clone(), owner.id)).collect();
    let task = Task { joined, ..Task::clone(task) };
    let addresses = state.take_addresses_for(&task.spec.container, &networks)?;
    let node_id = Some(node);
    let message = String::new();
    let state_now = TaskState::Assigned;
    let task = Task { node: node_id, state: state_now, since: at, message, addresses, generic, ..task };
    state.put_task(task);
    Some(Event::TaskPlaced { task: id, node })
}

fn say(state: &mut State, id: TaskId, message: &str) -> Option<Event> {
    let task = state.task(&id).filter(|task| task.is_unplaced() && task.message != message)?;
    let task = Task { message: message.to_owned(), ..Task::clone(task) };
    let observed = task.state;
    state.put_task(task);
    Some(Event::TaskObserved { task: id, state: observed })
}

fn orphan(state: &mut State, id: TaskId, at: Timestamp) -> Option<Event> {
    let task = state.task(&id).filter(|task| !task.state.is_finished() && state.is_lost(task))?;
    let error = "its node has been down for too long".to_owned();
    let task = Task { state: TaskState::Orphaned, since: at, error, ..Task::clone(task) };
    state.put_task(task);
    Some(Event::TaskObserved { task: id, state: TaskState::Orphaned })
}

fn forget(state: &mut State, id: TaskId) -> Option<Event> {
    let task = state.task(&id).filter(|task| {
        let removed = task.desired == Desired::Remove && state.is_lost(task);
        task.state.is_finished() || removed || task.node.is_none() && !task.is_wanted()
    })?;
    let id = task.id;
    state.remove_task(&id);
    Some(Event::TaskForgotten(id))
}
