//! The nodes on which services can run together with their data.

use super::{Surveyor, Users};
use crate::object::location;
use crate::object::location::title;
use crate::volume::colocation::plan::MAX_TASKS;
use crate::volume::{Source, group, is_covered, sources};
use crate::{Node, Resources, ServiceSpec};

impl<'a> Surveyor<'a> {
    /// The nodes on which the group of a slot could run, and that group.
    pub(super) fn room(&self, spec: &'a ServiceSpec, slot: u32) -> (Vec<&'a Node>, group::Group<'a>) {
        let ties = |source: &Source<'_>| {
            self.located.get(&source.name).map_or(source.can_be_claimed(), |nodes| nodes.len() == 1)
        };
        let group = group::of(spec, slot, self.specs, ties, |_| true);
        let constraints: Vec<_> = group.services.iter().flat_map(|spec| spec.constraints()).collect();
        let mut places: Vec<_> = group.volumes.iter().filter_map(|name| self.located.get(name)).collect();
        let mut reserved = Resources::default();
        for spec in group.services.iter().filter(|spec| !spec.affinity.group.is_empty()) {
            for slot in 1..=spec.replicas.clamp(1, MAX_TASKS) {
                let anonymous = self
                    .state
                    .slot_locations(&spec.name, slot)
                    .filter(|volume| !is_covered(self.state, volume, &spec.options));
                places.extend(anonymous.map(|volume| &volume.nodes));
                reserved = reserved.plus(spec.container.reservations);
            }
        }
        let fits = |node: &&Node| {
            constraints.iter().all(|constraint| constraint.allows(node))
                && reserved.fits(node.description.capacity)
                && places.iter().all(|nodes| nodes.is_empty() || nodes.contains_key(&node.id))
        };
        (self.state.nodes().map(AsRef::as_ref).filter(fits).collect(), group)
    }

    /// One of the nodes that have something of this name.
    pub(super) fn choose(&mut self, name: &str, users: &Users<'a>) -> Result<(), String> {
        let mut rooms = users.iter().map(|(spec, _)| self.room(spec, 1).0);
        let mut nodes = rooms.next().unwrap_or_default();
        rooms.for_each(|room| nodes.retain(|node| room.iter().any(|other| other.id == node.id)));
        nodes.retain(|node| self.located.get(name).is_some_and(|found| found.contains_key(&node.id)));
        if nodes.len() > 1 && !location::is_host_path(name) {
            let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
            return Err(format!(
                "nodes {} each have a volume {name}, and only one can hold the stack's data; remove the others (ctl volume \
                 rm --node NODE {name}), or set x-per-node: true on the volume",
                names.join(", ")
            ));
        }
        // Without a common node, the services' constraints give each its own.
        if let Some(node) =
            nodes.into_iter().min_by_key(|node| (!node.takes_tasks(), self.state.usage(&node.id).tasks))
        {
            self.located.insert(name.to_owned(), [(node.id, node.name.clone())].into());
        }
        Ok(())
    }

    /// Refuses a service that its data keeps from running. One that no node matches anyway is the scheduler's to explain.
    pub(super) fn check_placement(&mut self, spec: &'a ServiceSpec, slot: u32) -> Result<(), String> {
        let (room, group) = self.room(spec, slot);
        if let [only] = room[..] {
            self.only_nodes.insert(spec.name.clone(), only.name.clone());
        }
        let matches = |spec: &&ServiceSpec| {
            self.state
                .nodes()
                .any(|node| spec.container.constraints().all(|constraint| constraint.allows(node)))
        };
        if room.is_empty() && !group.volumes.is_empty() && group.services.iter().all(matches) {
            let services: Vec<&str> = group.services.iter().map(|spec| spec.name.as_str()).collect();
            let places: Vec<String> = group.volumes.iter().map(|name| self.place(name)).collect();
            return Err(format!(
                "no node has the data of {} and matches the placement constraints: {}; change the constraints, or set \
                 x-per-node: true on volumes of which each node may have its own",
                services.join(", "),
                places.join("; ")
            ));
        }
        let has_host_port = spec.ports.iter().any(|port| !port.is_mesh());
        let per_node = if has_host_port { 1 } else { spec.placement.max_per_node };
        if !spec.affinity.is_empty() && room.is_empty() && group.services.iter().all(matches) {
            let services = crate::text::list(group.services.iter().map(|spec| spec.name.as_str()));
            return Err(format!(
                "no node suits the data, constraints, devices and reservations of {services} together"
            ));
        }
        let tasks = group.services.iter().map(|spec| spec.replicas).fold(0, u32::saturating_add);
        if !spec.affinity.group.is_empty() && (per_node != 0 && spec.replicas > per_node || tasks > MAX_TASKS)
        {
            return Err(format!(
                "service {} and those beside it have more replicas than one node takes",
                spec.name
            ));
        }
        let is_on_one = |source: &Source<'_>| {
            source.pins()
                && self.located.get(&source.name).map_or(source.can_be_claimed(), |nodes| nodes.len() == 1)
        };
        let common = sources(&spec.name, &spec.options, slot)
            .find(|source| source.name == source.mount.source && is_on_one(source));
        match common.filter(|_| per_node != 0 && spec.replicas > per_node && !spec.mode.is_job()) {
            Some(source) => Err(format!(
                "service {}: its {} replicas share {} and so run on one node, which takes only {per_node} of them; set \
                 x-per-node: true on the volume, or use fewer replicas",
                spec.name,
                spec.replicas,
                title(&source.name)
            )),
            None => Ok(()),
        }
    }
}
