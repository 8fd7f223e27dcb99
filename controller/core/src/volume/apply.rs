//! The locations of stacks' data: written by the scheduler and by deploys, confirmed by agents, forgotten by people.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::cluster;
use crate::event::Event;
use crate::ids::TaskId;
use crate::object::{DataLocation, Node, Task, TaskState};
use crate::refusal::Refusal;
use crate::state::State;
use crate::volume;

fn epoch(state: &State, volume: &DataLocation) -> u64 {
    state.location(&volume.stack, &volume.name).map_or(0, |known| known.epoch)
}

pub(crate) fn locate(state: &mut State, volumes: &[DataLocation]) -> Result<Vec<Event>, Refusal> {
    if let Some(stale) = volumes.iter().find(|volume| epoch(state, volume) + 1 != volume.epoch) {
        let read = stale.epoch.saturating_sub(1);
        return Err(Refusal::Stale { object: stale.title(), have: epoch(state, stale), read });
    }
    state.begin();
    for volume in volumes {
        state.put_location(Arc::new(volume.clone()));
    }
    Ok(volumes.iter().map(|volume| Event::VolumeChanged(volume.name.clone())).collect())
}

/// A claim never moves a volume.
pub(crate) fn claim(state: &mut State, volume: &DataLocation) -> Option<Event> {
    if epoch(state, volume) != 0 {
        return None;
    }
    state.put_location(Arc::new(volume.clone()));
    Some(Event::VolumeChanged(volume.name.clone()))
}

/// The tasks that had the volume go with its record: it would be derived from them again.
pub(crate) fn forget(state: &mut State, stack: &str, name: &str) -> Result<Vec<Event>, Refusal> {
    let Some(known) = state.location(stack, name).cloned() else {
        return Err(Refusal::NotFound {
            object: format!("{} of stack {stack}", crate::object::location::title(name)),
        });
    };
    let running = volume::tasks_with(state, &known).filter(|task| !task.state.is_finished());
    let by: BTreeSet<String> = running.map(|task| format!("service {}", task.spec.service_name)).collect();
    if !by.is_empty() {
        return Err(Refusal::InUse { object: known.title(), by: by.into_iter().collect() });
    }
    if state.cluster_volume(name).is_some() {
        let reason = format!(
            "volume {name} is managed by the cluster; remove it with a current `ctl volume rm {name}`"
        );
        return Err(Refusal::Volume { reason });
    }
    state.begin();
    let events = drop_record(state, &known);
    if state.volume(name).is_some() && !state.locations().any(|record| record.name == name) {
        cluster::apply::forget(state, name);
    }
    Ok(events)
}

pub(super) fn drop_record(state: &mut State, known: &DataLocation) -> Vec<Event> {
    let users: Vec<Arc<Task>> = volume::tasks_with(state, known).cloned().collect();
    state.remove_location(&known.stack, &known.name);
    let history: Vec<TaskId> = users.iter().map(|task| task.id).collect();
    for task in &users {
        state.slot_nodes.remove_mut(&(task.service, task.slot));
        // Without its completed task a job would run again.
        if task.state != TaskState::Complete {
            state.remove_task(&task.id);
        }
    }
    let forgotten = history.into_iter().filter(|task| state.task(task).is_none()).map(Event::TaskForgotten);
    forgotten.chain([Event::VolumeChanged(known.name.clone())]).collect()
}

/// Records what a task's new status says about where its data is.
pub(crate) fn observe(state: &mut State, task: &Task) {
    let Some(node) = task.node.and_then(|id| state.node(&id)).cloned() else { return };
    let is_overtaken = state
        .tasks_in_slot(&task.service, task.slot)
        .any(|other| other.made_in > task.made_in && other.node.is_some_and(|id| id != node.id));
    let is_current = task.was_prepared() && !is_overtaken && state.service(&task.service).is_some();

    if is_current && volume::has_local_state(&task.spec) {
        state.slot_nodes.insert_mut((task.service, task.slot), node.id);
    }

    let Some(stack) = state.stack_of(&task.spec.container).map(|stack| stack.name.clone()) else { return };
    if is_current && state.slot_locations(&task.spec.service_name, task.slot).next().is_some() {
        // The slot may no longer mount one of its anonymous volumes, which its node has to be told.
        state.index.cluster_volumes = state.version;
    }
    if !is_overtaken {
        claim_anonymous_volumes(state, &stack, task, &node);
    }
    settle_new_locations(state, &stack, task, &node);
}

fn claim_anonymous_volumes(state: &mut State, stack: &str, task: &Task, node: &Node) {
    for name in &task.slot_volumes {
        let location = DataLocation {
            stack: stack.to_owned(),
            name: name.clone(),
            nodes: [(node.id, node.name.clone())].into(),
            epoch: 1,
            slot: Some((task.spec.service_name.clone(), task.slot)),
            is_new: false,
        };
        claim(state, &location);
    }
}

/// From the moment a task is prepared with a new volume or path, that has existed, and is never created again.
fn settle_new_locations(state: &mut State, stack: &str, task: &Task, node: &Node) {
    for source in volume::sources_of(task) {
        let Some(new) = state.location(stack, &source.name).filter(|known| known.is_new).cloned() else {
            continue;
        };

        if task.was_prepared() && new.allows(&node.id) {
            state.put_location(Arc::new(DataLocation { is_new: false, ..DataLocation::clone(&new) }));
        } else if volume::tasks_with(state, &new).all(|task| task.state == TaskState::Rejected) {
            // Nothing ever ran with it, so the next task may try another node.
            state.remove_location(stack, &source.name);
        }
    }
}
