//! Removes volumes, unless containers or services use them.

use std::collections::BTreeMap;
use std::time::Duration;

use data_gate::Permit;
use tokio::sync::watch;

use super::{Origin, VolumeError, Volumes, is_set_aside};
use crate::records::{Durability, Records, Table};

/// A client may know of a service's removal this much sooner than the node.
const NEWS_DELAY: Duration = Duration::from_secs(2);
const SERVICES_KEY: &str = "all";

/// What becomes of the data of a volume that is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    /// A volume that the cluster knows can be brought back for a day. Any other is deleted at once, as in Docker.
    ToTrash,
    /// The data is deleted at once.
    Now,
}

/// The services that mount each volume. It is on the disk, so it holds also while no controller answers.
#[derive(Debug)]
pub(super) struct Services {
    table: Table,
    /// `None` until a controller has named them.
    by_volume: watch::Sender<Option<BTreeMap<String, Vec<String>>>>,
}

impl Services {
    pub(super) async fn open(records: &Records) -> Result<Self, VolumeError> {
        let table = records.table("volume-services");
        let by_volume = watch::Sender::new(table.get(SERVICES_KEY).await?);
        Ok(Self { table, by_volume })
    }
}

impl Volumes {
    /// The services that mount a volume, with or without a container.
    pub fn services(&self, name: &str) -> Vec<String> {
        self.inner
            .services
            .by_volume
            .borrow()
            .as_ref()
            .and_then(|all| all.get(name))
            .cloned()
            .unwrap_or_default()
    }

    /// Whether a controller has ever named the services. Just after an upgrade none has.
    pub fn knows_services(&self) -> bool {
        self.inner.services.by_volume.borrow().is_some()
    }

    /// Replaces what [`Volumes::services`] answers.
    pub fn set_services(&self, new: BTreeMap<String, Vec<String>>) {
        self.inner.services.by_volume.send_if_modified(|known| known.replace(new) != *known);
    }

    /// Writes each change of [`Volumes::set_services`] to the disk, for as long as it is polled.
    pub async fn save_services(&self) {
        let Services { table, by_volume } = &self.inner.services;
        let mut changes = by_volume.subscribe();
        changes.mark_changed();
        while changes.changed().await.is_ok() {
            let Some(all) = changes.borrow_and_update().clone() else { continue };
            if let Err(error) = table.put(SERVICES_KEY, &all, Durability::Synced).await {
                tracing::warn!(%error, "cannot record which services use volumes");
            }
        }
    }

    async fn check_services(&self, name: &str) -> Result<(), VolumeError> {
        let mut changes = self.inner.services.by_volume.subscribe();
        let unused = async {
            drop(changes.wait_for(|all| all.as_ref().is_none_or(|all| !all.contains_key(name))).await);
        };
        let waited = tokio::time::timeout(NEWS_DELAY, unused).await;
        waited.map_err(|_| VolumeError::OfService { name: name.to_owned(), services: self.services(name) })
    }

    /// Fires when a volume is removed, renamed or staged, and so when the trash changes.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.inner.changes.subscribe()
    }

    /// Removes a volume, unless `users` names somebody who uses it.
    ///
    /// # Errors
    /// [`VolumeError::InUse`], [`VolumeError::NotFound`], or the host's.
    pub async fn remove(
        &self,
        name: &str,
        removal: Removal,
        permit: Permit,
        users: impl Fn() -> Vec<String>,
    ) -> Result<(), VolumeError> {
        let entry = self.entry(name)?;
        if entry.visible().and_then(|record| record.mark).is_some_and(|mark| mark.is_plain)
            && users().is_empty()
        {
            self.check_services(name).await?;
        }

        let _work = entry.work.lock().await;
        let record = entry.visible().ok_or_else(|| VolumeError::NotFound(name.to_owned()))?;
        if record.mark.is_some_and(|mark| !mark.is_plain) {
            return Err(VolumeError::OfCluster(name.to_owned()));
        }
        let containers = users();
        if !containers.is_empty() {
            return Err(VolumeError::InUse { name: name.to_owned(), containers });
        }

        // Only here: a creation that has failed may have found the plugin's volume with data in it.
        self.delete_at_plugin(name, &record, permit).await?;
        if removal == Removal::ToTrash && (record.mark.is_some() || is_set_aside(name)) {
            self.trash_locked(name, &entry, Origin::Removed, permit).await
        } else {
            self.delete_locked(name, &entry, permit).await
        }
    }
}
