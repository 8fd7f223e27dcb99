//! Services of a stack that run on one node, because they rely on what Compose gives the containers of one host.
//!
//! A deploy puts them into groups ([`plan`]). No record holds the node of a group: it is where the group's data is, or else
//! where its oldest task runs. So a group moves with its volumes, and one without data starts again on any node.

pub mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::object::DataLocation;
use crate::{
    Availability, Desired, Node, NodeId, Service, ServiceId, ServiceSpec, State, Task, TaskId, TaskSpec,
    TaskState, volume,
};

/// The services in the group of `spec`, also those that the deploy in progress has yet to create.
pub(crate) fn members<'a>(state: &'a State, spec: &ServiceSpec) -> Vec<&'a ServiceSpec> {
    if spec.affinity.group.is_empty() {
        return Vec::new();
    }
    let Some(stack) = state.stack_of(&spec.container) else { return Vec::new() };
    let mut all: Vec<&ServiceSpec> = match stack.wanted() {
        Some(content) => content.services.iter().map(|service| &service.spec).collect(),
        None => state.services_of_stack(&stack.name).map(|service| &service.spec).collect(),
    };
    let group = &all.iter().copied().find(|other| other.name == spec.name).unwrap_or(spec).affinity.group;
    all.retain(|other| !group.is_empty() && other.affinity.group == *group);
    all
}

fn live_members<'a>(
    state: &'a State,
    spec: &ServiceSpec,
) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
    members(state, spec).into_iter().filter_map(|member| state.service_by_name(&member.name))
}

/// The services that a change of one of these may move or restart.
pub(crate) fn affected(state: &State, changed: &BTreeSet<ServiceId>) -> BTreeSet<ServiceId> {
    let mut found = BTreeSet::new();
    for service in changed.iter().filter_map(|id| state.service(id)) {
        if !found.contains(&service.id) {
            found.extend(live_members(state, &service.spec).map(|member| member.id));
        }
    }
    found
}

/// The volumes and paths of a service's group. `None` if no node has them all, as after a restore to several nodes: each service
/// then stays with its own data.
pub(crate) fn volumes(state: &State, spec: &ServiceSpec) -> Option<Vec<Arc<DataLocation>>> {
    let mut all = BTreeMap::new();
    for member in members(state, spec) {
        let stack = &state.stack_of(&member.container)?.name;
        for slot in 1..=member.replicas.clamp(1, plan::MAX_TASKS) {
            let own = volume::of_slot(state, stack, &member.name, &member.options, slot);
            all.extend(own.into_iter().map(|volume| (volume.name.clone(), volume)));
        }
    }
    let has_all = |node: &NodeId| all.values().all(|volume| volume.allows(node));
    let is_together = all.values().next().is_none_or(|first| first.nodes.keys().any(has_all));
    is_together.then(|| all.into_values().collect())
}

/// The node of a service's group; `None` if the next task may choose it.
pub(crate) fn node<'a>(state: &'a State, spec: &ServiceSpec) -> Option<&'a Arc<Node>> {
    let volumes = volumes(state, spec)?;
    if let Some(volume) = volumes.iter().find(|volume| volume.nodes.len() == 1) {
        return state.node(volume.nodes.keys().next()?);
    }
    let constraints: Vec<_> = members(state, spec).into_iter().flat_map(ServiceSpec::constraints).collect();
    let may_stay = |node: &Node| {
        node.is_ready()
            && node.availability != Availability::Drain
            && volumes.iter().all(|volume| volume.allows(&node.id))
            && constraints.iter().all(|constraint| constraint.allows(node))
    };
    let tasks = live_members(state, spec).flat_map(|member| state.tasks_of_service(&member.id));
    let placed =
        tasks.filter(|task| task.is_wanted()).filter_map(|task| Some((task, state.node(&task.node?)?)));
    // A paused node keeps the group until one of its tasks has had to start elsewhere.
    let oldest = placed
        .filter(|(_, node)| may_stay(node))
        .min_by_key(|(task, node)| (crate::placement::unavailability(node).is_some(), task.made_in, task.id));
    oldest.map(|(_, node)| node)
}

/// The tasks whose namespaces a new task in this slot joins: of each service the one in the same slot, or else the first.
///
/// # Errors
/// The name of a service that has no task to join yet.
pub(crate) fn tasks_to_join<'a>(
    state: &'a State,
    spec: &'a TaskSpec,
    slot: u32,
) -> Result<Vec<&'a Arc<Task>>, &'a String> {
    let owner = |name: &String| {
        let tasks = state.tasks_of_service(&state.service_by_name(name)?.id);
        let started = tasks.filter(|task| is_joinable(task) && !state.is_lost(task));
        started.min_by_key(|task| (task.slot != slot, task.slot, std::cmp::Reverse(task.made_in)))
    };
    spec.options.joined_services().map(|name| owner(name).ok_or(name)).collect()
}

fn is_joinable(task: &Task) -> bool {
    task.desired == Desired::Running && (TaskState::Starting..=TaskState::Running).contains(&task.state)
}

/// Whether a task is in the namespaces of one that has ended or is stopping.
pub(crate) fn is_orphan(state: &State, task: &Task) -> bool {
    task.joined.values().any(|id: &TaskId| state.task(id).is_none_or(|owner| !is_joinable(owner)))
}
