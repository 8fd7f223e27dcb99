//! What makes the task of a stack behave as its container would under Compose: its rights, its own names, and the
//! anonymous volumes that its slot keeps.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_engine::volume::Slot;
use agent_engine::{Container, ContainerConfig};
use agent_task::overlap::stack_name;
use container_spec::isolation::{IpcMode, NetworkMode};
use container_spec::preview::PREVIEW_LABEL;
use container_spec::task::STACK_LABEL;
use proto::v1::TaskAssignment;

/// Applies the task's stack rules, if it has any.
pub(crate) fn apply(task: &TaskAssignment, config: &mut ContainerConfig) {
    join_namespaces(task, config);
    let Some(rules) = &task.stack else { return };
    config.slot = Some(slot(task));
    config.own_names.clone_from(&rules.names);
    for mount in config.mounts.iter_mut().filter(|mount| rules.new_paths.contains(&mount.source)) {
        mount.bind.create_source = true;
    }
    if let Some(project) = stack_name(task).filter(|_| !rules.compose_service.is_empty()) {
        let service = &rules.compose_service;
        let number = task.slot.to_string();
        // Without `config-hash`, so that `docker compose` does not take the container for one of its own.
        for (label, value) in
            [("project", project), ("service", service), ("container-number", &number), ("oneoff", "False")]
        {
            config.labels.entry(format!("com.docker.compose.{label}")).or_insert_with(|| value.to_owned());
        }
        config.container_name = Some(rules.container_name.clone()).filter(|name| !name.is_empty());
        config.compose_name = Some(format!("{project}-{service}-{number}"));
    }
    if !rules.strict {
        config.isolation.grant_compose_defaults();
        // With a `net.core` sysctl the defaults leave out raw sockets; the engine grants them if this kernel allows both.
        config.raw_sockets = true;
    }
}

/// Replaces the names of services by their tasks on this node.
fn join_namespaces(task: &TaskAssignment, config: &mut ContainerConfig) {
    let resolve = |name: &mut String| *name = task.joined_tasks.get(name).cloned().unwrap_or_default();
    let modes = &mut config.isolation.namespaces;
    modes.pid_of.iter_mut().for_each(resolve);
    if let NetworkMode::Container(name) = &mut modes.network {
        resolve(name);
    }
    if let IpcMode::Container(name) = &mut modes.ipc {
        resolve(name);
    }
}

/// Whether failed checks leave a task running until it has been healthy once. A database that is killed while it initialises its
/// data may never start again.
pub(crate) fn waits_for_health(task: &TaskAssignment, slot_volumes: &[String]) -> bool {
    let mounts = task.options.iter().flat_map(|options| options.mounts.iter().cloned());
    let has_data = || {
        !slot_volumes.is_empty()
            || mounts.flat_map(container_spec::mount::Mount::try_from).any(|mount| mount.writes_data())
    };
    task.stack.as_ref().is_some_and(|rules| rules.waits_for_health || rules.is_first_start && has_data())
}

/// The slot of a stack's task.
pub(crate) fn slot(task: &TaskAssignment) -> Slot {
    let label = stack_name(task).map(|stack| (STACK_LABEL.to_owned(), stack.to_owned()));
    let is_of_preview = task.container.iter().any(|container| container.labels.contains_key(PREVIEW_LABEL));
    let labels =
        label.into_iter().chain(is_of_preview.then(|| (PREVIEW_LABEL.to_owned(), "true".to_owned())));
    Slot { name: format!("{}.{}", task.service_name, task.slot), labels: labels.collect() }
}

/// The container that has the slot's newest data: the one that runs, or else the one that was started last.
pub(crate) fn last_started<'a>(slot: &Slot, containers: &'a [Arc<Container>]) -> Option<&'a Container> {
    let is_of_slot = |container: &&Container| {
        let name = container.config.name.as_deref().and_then(|name| name.rsplit_once('.'));
        container.config.task.is_some() && name.is_some_and(|(name, _)| name == slot.name)
    };
    let containers = containers.iter().map(Arc::as_ref).filter(is_of_slot);
    let started = containers.filter(|container| container.started_at_ms.is_some());
    started.max_by_key(|container| (container.state.is_alive(), container.started_at_ms))
}

/// [`last_started`] for all slots that have a container here, also those of services outside of stacks.
pub(crate) fn last_started_of_each_slot(containers: &[Arc<Container>]) -> Vec<&Container> {
    let rank = |container: &Container| (container.state.is_alive(), container.started_at_ms);
    let mut by_slot: BTreeMap<&str, &Container> = BTreeMap::new();

    for container in containers.iter().filter(|container| container.config.task.is_some()) {
        // Of `SERVICE.SLOT.TASK`.
        let Some((slot, _)) = container.name.rsplit_once('.') else { continue };
        let newest = by_slot.entry(slot).or_insert(container);
        if rank(container) > rank(newest) {
            *newest = container;
        }
    }
    by_slot.into_values().collect()
}
