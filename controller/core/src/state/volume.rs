//! The records of stacks' volumes: reading and writing them. What follows from them is in [`crate::volume`].

use std::sync::Arc;

use crate::{object::Volume, state::State};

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
        self.index.placement = self.version;
    }
}
