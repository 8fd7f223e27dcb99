//! The records of stacks' volumes and of cluster volumes: reading and writing them. What follows from them is in [`crate::volume`].

use std::sync::Arc;

use crate::object::Volume;
use crate::object::cluster_volume::ClusterVolume;
use crate::object::protection::Protection;
use crate::state::State;

impl State {
    /// The record of a stack's volume or host path.
    #[must_use]
    pub fn volume(&self, stack: &str, name: &str) -> Option<&Arc<Volume>> {
        self.volumes.get(&(stack.to_owned(), name.to_owned()))
    }

    /// All records, by stack and name.
    pub fn volumes(&self) -> impl Iterator<Item = &Arc<Volume>> {
        self.volumes.values()
    }

    /// The anonymous volumes of one slot of a service, by the service's name.
    pub fn slot_volumes(&self, service: &str, slot: u32) -> impl Iterator<Item = &Arc<Volume>> + use<'_> {
        let key = |slot| (service.to_owned(), slot, <(String, String)>::default());
        let keys = self.index.slot_volumes.range(key(slot)..key(slot.saturating_add(1)));
        keys.filter_map(|(_, _, key)| self.volumes.get(key))
    }

    /// The cluster volume of this name.
    #[must_use]
    pub fn cluster_volume(&self, name: &str) -> Option<&Arc<ClusterVolume>> {
        self.known_volume(name).filter(|volume| !volume.is_plain)
    }

    /// The volume of this name that has an ID: a cluster volume, or a stack's plain one.
    #[must_use]
    pub fn known_volume(&self, name: &str) -> Option<&Arc<ClusterVolume>> {
        self.cluster_volumes.get(name).filter(|volume| volume.holder.is_some())
    }

    /// All cluster volumes, by name.
    pub fn cluster_volumes(&self) -> impl Iterator<Item = &Arc<ClusterVolume>> {
        self.known_volumes().filter(|volume| !volume.is_plain)
    }

    /// All volumes that have an ID, by name.
    pub fn known_volumes(&self) -> impl Iterator<Item = &Arc<ClusterVolume>> {
        self.cluster_volumes.values().filter(|volume| volume.holder.is_some())
    }

    /// The trash, the cluster's backups and its recovery.
    #[must_use]
    pub fn protection(&self) -> &Protection {
        &self.protection
    }

    pub(crate) fn protection_mut(&mut self) -> &mut Protection {
        Arc::make_mut(&mut self.protection)
    }

    /// Those that were removed, and of which nodes may still have data.
    pub fn removed_cluster_volumes(&self) -> impl Iterator<Item = &Arc<ClusterVolume>> {
        self.cluster_volumes.values().filter(|volume| volume.holder.is_none())
    }

    /// Grows whenever something changes that nodes are told about cluster volumes: those, nodes, services or secrets.
    #[must_use]
    pub fn cluster_volumes_version(&self) -> u64 {
        self.index
            .cluster_volumes
            .max(self.index.nodes_version)
            .max(self.index.routing)
            .max(self.index.services_version)
    }

    pub(crate) fn put_volume(&mut self, volume: Arc<Volume>) {
        self.remove_volume(&volume.stack, &volume.name);
        let key = (volume.stack.clone(), volume.name.clone());
        if let Some((service, slot)) = &volume.slot {
            self.index.slot_volumes.insert_mut((service.clone(), *slot, key.clone()));
        }
        self.volumes.insert_mut(key, volume);
    }

    pub(crate) fn remove_volume(&mut self, stack: &str, name: &str) {
        let key = (stack.to_owned(), name.to_owned());
        if let Some((service, slot)) = self.volumes.get(&key).and_then(|old| old.slot.clone()) {
            self.index.slot_volumes.remove_mut(&(service, slot, key.clone()));
        }
        self.volumes.remove_mut(&key);
        self.index.cluster_volumes = self.version;
        self.index.placement = self.version;
    }
}
