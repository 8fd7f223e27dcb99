//! What makes the task of a stack behave as its container would under Compose: its rights, its own names, and the
//! anonymous volumes that its slot keeps.

use std::sync::Arc;

use agent_engine::volume::Slot;
use agent_engine::{Container, ContainerConfig};
use agent_task::overlap::stack_name;
use container_spec::task::STACK_LABEL;
use proto::v1::TaskAssignment;

/// Applies the task's stack rules, if it has any.
pub(super) fn apply(task: &TaskAssignment, config: &mut ContainerConfig) {
    let Some(rules) = &task.stack else { return };
    config.slot = Some(slot(task));
    config.own_names.clone_from(&rules.names);
    if !rules.strict {
        config.isolation.grant_compose_defaults();
        // With a `net.core` sysctl the defaults leave out raw sockets; the engine grants them if this kernel allows both.
        config.raw_sockets = true;
    }
}

/// The slot of a stack's task.
pub(super) fn slot(task: &TaskAssignment) -> Slot {
    let label = stack_name(task).map(|stack| (STACK_LABEL.to_owned(), stack.to_owned()));
    Slot { name: format!("{}.{}", task.service_name, task.slot), labels: label.into_iter().collect() }
}

/// The container that has the slot's newest data: the one that runs, or else the one that was started last.
pub(super) fn last_started<'a>(slot: &Slot, containers: &'a [Arc<Container>]) -> Option<&'a Container> {
    let is_of_slot = |container: &&Container| {
        let name = container.config.name.as_deref().and_then(|name| name.rsplit_once('.'));
        container.config.task.is_some() && name.is_some_and(|(name, _)| name == slot.name)
    };
    let containers = containers.iter().map(Arc::as_ref).filter(is_of_slot);
    let started = containers.filter(|container| container.started_at_ms.is_some());
    started.max_by_key(|container| (container.state.is_alive(), container.started_at_ms))
}
