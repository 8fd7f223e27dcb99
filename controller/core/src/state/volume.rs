//! Reads and writes the tables of volumes and of stacks' data locations. What follows from them is in [`crate::volume`].

use std::sync::Arc;

use crate::object::protection::Protection;
use crate::object::{DataLocation, Volume};
use crate::state::State;

impl State {
    /// The volume of this name, unless it was removed.
    #[must_use]
    pub fn volume(&self, name: &str) -> Option<&Arc<Volume>> {
        self.volumes.get(name).filter(|volume| !volume.is_removed())
    }

    /// All volumes that were not removed, by name.
    pub fn volumes(&self) -> impl Iterator<Item = &Arc<Volume>> {
        self.volumes.values().filter(|volume| !volume.is_removed())
    }

    /// The volume that this name refers to on every node.
    #[must_use]
    pub fn cluster_volume(&self, name: &str) -> Option<&Arc<Volume>> {
        self.volume(name).filter(|volume| volume.is_cluster_wide())
    }

    /// The volumes whose names refer to them on every node.
    pub fn cluster_volumes(&self) -> impl Iterator<Item = &Arc<Volume>> {
        self.volumes().filter(|volume| volume.is_cluster_wide())
    }

    /// The removed volumes of which nodes may still have data.
    pub fn removed_volumes(&self) -> impl Iterator<Item = &Arc<Volume>> {
        self.volumes.values().filter(|volume| volume.is_removed())
    }

    /// Grows whenever something changes that nodes are told about volumes: those, nodes, services or secrets.
    #[must_use]
    pub fn cluster_volumes_version(&self) -> u64 {
        self.index
            .cluster_volumes
            .max(self.index.nodes_version)
            .max(self.index.routing)
            .max(self.index.services_version)
    }

    /// The trash, the cluster's backups and its recovery.
    #[must_use]
    pub fn protection(&self) -> &Protection {
        &self.protection
    }

    pub(crate) fn protection_mut(&mut self) -> &mut Protection {
        Arc::make_mut(&mut self.protection)
    }

    /// Where a stack finds a volume or host path.
    #[must_use]
    pub fn location(&self, stack: &str, name: &str) -> Option<&Arc<DataLocation>> {
        self.locations.get(&(stack.to_owned(), name.to_owned()))
    }

    /// All locations, by stack and name.
    pub fn locations(&self) -> impl Iterator<Item = &Arc<DataLocation>> {
        self.locations.values()
    }

    /// The locations of the anonymous volumes of one slot, by its service's name.
    pub fn slot_locations(
        &self,
        service: &str,
        slot: u32,
    ) -> impl Iterator<Item = &Arc<DataLocation>> + use<'_> {
        let key = |slot| (service.to_owned(), slot, <(String, String)>::default());
        let keys = self.index.slot_volumes.range(key(slot)..key(slot.saturating_add(1)));
        keys.filter_map(|(_, _, key)| self.locations.get(key))
    }

    pub(crate) fn put_location(&mut self, location: Arc<DataLocation>) {
        self.remove_location(&location.stack, &location.name);

        let key = (location.stack.clone(), location.name.clone());
        if let Some((service, slot)) = &location.slot {
            self.index.slot_volumes.insert_mut((service.clone(), *slot, key.clone()));
        }
        self.locations.insert_mut(key, location);
    }

    pub(crate) fn remove_location(&mut self, stack: &str, name: &str) {
        let key = (stack.to_owned(), name.to_owned());
        if let Some((service, slot)) = self.locations.get(&key).and_then(|old| old.slot.clone()) {
            self.index.slot_volumes.remove_mut(&(service, slot, key.clone()));
        }
        self.locations.remove_mut(&key);

        self.index.cluster_volumes = self.version;
        self.index.placement = self.version;
    }
}
