//! Colocated services come to rest on one node, each in the namespaces of a task that runs.

use std::collections::BTreeSet;

use controller_core::{Service, State, Task, volume};

use crate::people::{is_good, stack::COLOCATED};

/// Why they are not there yet. Data on several nodes, and a node without room, may keep them apart.
pub(super) fn apart(state: &State) -> Option<String> {
    let services = || state.services_of_stack(COLOCATED);
    let tasks =
        || services().flat_map(|service| state.tasks_of_service(&service.id)).filter(|task| task.is_wanted());
    let is_beside =
        |task: &Task, id| state.task(id).is_some_and(|owner| owner.is_wanted() && owner.node == task.node);
    if let Some(task) = tasks().find(|task| !task.joined.values().all(|id| is_beside(task, id))) {
        return Some(format!("task {} is in the namespaces of one that is gone", task.name()));
    }
    let data = services().flat_map(|service| {
        (1..=service.spec.replicas.max(1))
            .flat_map(|slot| volume::pinning(state, service, &service.template, slot))
    });
    let with_data: BTreeSet<_> = data.flat_map(|volume| volume.nodes.clone().into_keys()).collect();
    let is_possible = with_data.len() <= 1
        && with_data.iter().all(|id| state.node(id).is_some_and(|node| node.takes_tasks()))
        && services().all(|service| is_good(&service.template.container.image))
        && !tasks().any(|task| task.is_unplaced());
    let nodes: BTreeSet<_> = tasks().map(|task| task.node).collect();
    (is_possible && nodes.len() > 1).then(|| format!("the tasks of {COLOCATED} are on {} nodes", nodes.len()))
}

/// Whether a task waits for a service that has no running task.
pub(super) fn lacks_owner(state: &State, task: &Task) -> bool {
    let runs = |name: &String| {
        state
            .service_by_name(name)
            .is_some_and(|owner| state.tasks_of_service(&owner.id).any(|task| task.takes_connections()))
    };
    !task.spec.options.joined_services().all(runs)
}

/// Whether its tasks end whenever those of a bad image do.
pub(super) fn joins_a_bad_one(state: &State, service: &Service) -> bool {
    let mut owners = service.spec.options.joined_services().filter_map(|name| state.service_by_name(name));
    owners.any(|owner| !is_good(&owner.template.container.image) || joins_a_bad_one(state, owner))
}
