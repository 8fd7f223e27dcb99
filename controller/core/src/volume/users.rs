//! Which services use a volume. They do so with or without a task: asleep, scaled to 0, or between two runs.

use std::collections::{BTreeMap, BTreeSet};

use container_spec::mount::Kind;

use crate::{ids::NodeId, object::DataLocation, state::State};

/// The services of a stack that would miss a volume.
#[must_use]
pub fn of_record(state: &State, record: &DataLocation) -> Vec<String> {
    let Some((name, slot)) = &record.slot else { return super::services_with(state, record) };
    let mounts_it = state.service_by_name(name).is_some_and(|service| {
        let tasks = state
            .tasks_in_slot(&service.id, *slot)
            .filter(|task| task.was_prepared() && !task.state.is_finished());
        let has_slot = service.spec.mode.is_global()
            || *slot <= service.spec.max_replicas().max(1)
            || service.spec.replicas == 0;
        // Something else may be mounted in its place by now.
        has_slot
            && !super::is_covered(state, record, &service.spec.options)
            && tasks
                .max_by_key(|task| task.made_in)
                .is_none_or(|task| task.slot_volumes.contains(&record.name))
    });
    Vec::from_iter(mounts_it.then(|| name.clone()))
}

/// The services that use the volumes of a node, by volume.
#[must_use]
pub fn on_node(state: &State, node: &NodeId) -> BTreeMap<String, BTreeSet<String>> {
    let mut users: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for record in state.locations().filter(|record| record.allows(node) && !record.is_host_path()) {
        users.entry(record.name.clone()).or_default().extend(of_record(state, record));
    }
    // Where each node has its own volume of a name, a slot returns to the one that it had.
    let slots = state.slot_nodes.iter().filter(|(_, last)| *last == node);
    for (service, slot) in slots.filter_map(|((service, slot), _)| Some((state.service(service)?, *slot))) {
        let spec = &service.spec;
        let is_own = |source: &super::Source<'_>| {
            source.mount.kind == Kind::Volume
                && (source.mount.volume.per_node || state.volume(&source.name).is_none())
        };
        for source in super::sources(&spec.name, &spec.options, slot).filter(is_own) {
            users.entry(source.name).or_default().insert(spec.name.clone());
        }
    }
    users.retain(|_, services| !services.is_empty());
    users
}
