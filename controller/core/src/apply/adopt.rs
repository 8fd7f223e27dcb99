//! Restored controllers adopt the tasks that have started since their backup, so that a node which survived stops none.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::carry_out;
use crate::command::Change;
use crate::command::protection::RunningTask;
use crate::generation::RECOVERY;
use crate::ids::{NodeId, TaskId};
use crate::object::{Attempts, Availability, Desired, Node, Task, TaskState};
use crate::recovery::update_recovery;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster;

/// Gives their slots to the tasks that a node runs and the State does not know.
pub(super) fn adopt(state: &mut State, node: NodeId, running: &[RunningTask], at: Timestamp) {
    note_ended_tasks(state, node, running);

    // A task that joins the namespaces of another has to come after that one.
    let rounds = if state.records(RECOVERY) { 2 } else { 1 };
    for task in running.iter().cycle().take(rounds * running.len()) {
        if state.task(&task.id).is_none()
            && may_adopt(state, node, task)
            && let Some(next) = with_task(state.clone(), node, task, at)
        {
            *state = next;
        }
    }
}

/// Their successors may be on a node that answers a moment later. An older agent lists only the tasks with volumes.
fn note_ended_tasks(state: &mut State, node: NodeId, running: &[RunningTask]) {
    let lists_all = state.node(&node).is_some_and(|node| node.description.agent_generation >= RECOVERY);
    let Some(recovery) = state.protection.recovery.as_ref().filter(|_| lists_all && state.records(RECOVERY))
    else {
        return;
    };

    let listed: BTreeSet<TaskId> = running.iter().map(|task| task.id).collect();
    let mut ended = recovery.ended_tasks.clone();
    ended.extend(state.tasks_on_node(&node).map(|task| task.id).filter(|id| !listed.contains(id)));
    ended.retain(|id| state.task(id).is_some_and(|task| task.takes_connections()));
    update_recovery(state, |recovery| recovery.ended_tasks = ended);
}

/// Whether only the backup says that a task runs.
fn is_unconfirmed(state: &State, task: &Task) -> bool {
    state.protection.recovery.as_ref().is_some_and(|recovery| {
        recovery.ended_tasks.contains(&task.id)
            || task.node.is_some_and(|node| recovery.awaited.contains(&node))
    })
}

/// Whether a task runs on the right data, and no other one is known to run in its slot.
fn may_adopt(state: &State, node: NodeId, running: &RunningTask) -> bool {
    let Some(service) = state.service(&running.service) else { return false };
    let spec = service.template_of(running.slot);
    let is_same_revision = service.spec_version_of(running.slot) == running.spec_version;

    let volumes: Vec<_> = cluster::of_slot(state, spec, running.slot).collect();
    let has_its_data =
        volumes.iter().all(|volume| volume.node() == Some(node) && running.volumes.contains(&volume.name));
    if !has_its_data || !spec.container.generic.is_empty() {
        return false;
    }
    if !state.records(RECOVERY) {
        return is_same_revision && !volumes.is_empty();
    }

    // A newer release stays: the one of the backup may not understand its data.
    let is_newer = running.spec_version > service.spec_version && !service.spec.mode.is_job();
    let runs_elsewhere = |other: &Arc<Task>| {
        other.takes_connections()
            && other.node != Some(node)
            && !state.is_lost(other)
            && !is_unconfirmed(state, other)
    };
    (is_same_revision || is_newer) && !state.tasks_in_slot(&running.service, running.slot).any(runs_elsewhere)
}

/// The tasks of the backup that have ended since, because this one has their slot or one of their addresses.
fn outdated_tasks(state: &State, node: NodeId, running: &RunningTask) -> Vec<TaskId> {
    let mut ids: Vec<TaskId> =
        state.tasks_in_slot(&running.service, running.slot).map(|task| task.id).collect();
    if !state.records(RECOVERY) {
        return ids;
    }

    for held in &running.addresses {
        if state.network(&held.network).is_none_or(|network| state.is_free(network, held.address)) {
            continue;
        }
        let holders =
            state.tasks_on_network(&held.network).filter(|task| task.held_addresses().contains(held));
        ids.extend(
            holders.filter(|task| task.node == Some(node) || is_unconfirmed(state, task)).map(|task| task.id),
        );
    }
    ids.sort_unstable();
    ids.dedup();
    ids
}

fn with_task(mut state: State, node: NodeId, running: &RunningTask, at: Timestamp) -> Option<State> {
    let &RunningTask { id, service, slot, .. } = running;
    let owner = Arc::clone(state.service(&service)?);
    for outdated in outdated_tasks(&state, node, running) {
        state.remove_task(&outdated);
    }

    let networks = state.networks_of(owner.template_of(slot));
    let are_addresses_free = running.addresses.iter().all(|held| {
        networks.contains(&held.network)
            && state.network(&held.network).is_some_and(|network| state.is_free(network, held.address))
    });
    if !are_addresses_free {
        return None;
    }

    let attempts = Attempts::default();
    carry_out(
        &mut state,
        &Change::Create { task: id, service, slot, desired: Desired::Running, failures: 0, attempts },
        at,
    )?;
    place(&mut state, id, node, at)?;

    let placed = state.task(&id).filter(|placed| placed.addresses.len() == running.addresses.len())?;
    let task =
        Task { state: TaskState::Starting, addresses: running.addresses.clone(), ..Task::clone(placed) };
    state.remove_task(&id);
    state.put_task(task);

    if running.spec_version > owner.spec_version {
        update_recovery(&mut state, |recovery| {
            recovery.newer_services.insert(service, owner.spec_version);
        });
    }
    Some(state)
}

/// A paused node takes no new task, but keeps those that it runs.
fn place(state: &mut State, task: TaskId, id: NodeId, at: Timestamp) -> Option<()> {
    let node = Node::clone(state.node(&id)?);
    let is_paused = node.availability == Availability::Pause && state.records(RECOVERY);
    if is_paused {
        state.put_node(Node { availability: Availability::Active, ..node.clone() });
    }

    carry_out(state, &Change::Place { task, node: id }, at)?;
    if is_paused {
        state.put_node(node);
    }
    Some(())
}
