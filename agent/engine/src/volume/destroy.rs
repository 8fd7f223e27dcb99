//! All code that deletes, trashes or overwrites the data of a volume, or its snapshots.
//!
//! Each function takes a [`Permit`], which only `data_gate` makes, and clippy refuses the functions below them everywhere
//! else. So to learn when a node destroys data, read `data_gate::node` and the callers of `Permit::for_command`.
#![expect(clippy::disallowed_methods, reason = "this is the module that may delete, with a permit")]

use std::collections::BTreeMap;

use agent_volume::image::Image;
use agent_volume::snapshots::Snapshots;
use agent_volume::{Driver as _, plugin};
use data_gate::Permit;
use disk::{Level, Room};

use super::acts::Effect;
use super::driver::{Local, Store};
use super::trash::{Origin, Trashed};
use super::{Entry, Phase, Record, Stored, VolumeError, Volumes, blocking, directory};
use crate::records::Durability;

impl Volumes {
    /// Deletes a volume, a copy or an entry of the trash for good, even if containers have it.
    pub async fn delete(&self, name: &str, permit: Permit) -> Result<(), VolumeError> {
        let entry = self.entry(name)?;
        let _work = entry.work.lock().await;
        self.delete_locked(name, &entry, permit).await
    }

    /// The caller holds the entry's `work` lock.
    pub(super) async fn delete_locked(
        &self,
        name: &str,
        entry: &Entry,
        permit: Permit,
    ) -> Result<(), VolumeError> {
        // The volume was removed or renamed while the caller waited for the lock.
        let Some(record) = entry.record().clone() else { return Ok(()) };

        self.inner.leases.lock().remove(name);
        self.erase(name, entry, Durability::Synced, permit).await?;
        self.announce(name, &record, Effect::Deleted, permit).await;
        Ok(())
    }

    /// Moves a volume to the trash, even if containers have it.
    pub async fn move_to_trash(&self, name: &str, origin: Origin, permit: Permit) -> Result<(), VolumeError> {
        let entry = self.entry(name)?;
        let _work = entry.work.lock().await;
        self.trash_locked(name, &entry, origin, permit).await
    }

    /// The caller holds the entry's `work` lock. If the move fails, the data stays: it is never deleted instead.
    pub(super) async fn trash_locked(
        &self,
        name: &str,
        entry: &Entry,
        origin: Origin,
        permit: Permit,
    ) -> Result<(), VolumeError> {
        let has_data_here = self.stored(name).is_some_and(|stored| stored.is_movable());
        let record = match entry.usable() {
            Some(record) if has_data_here => record,
            // The data is with a plugin or on a device, and only this node's record of it goes.
            _ => return self.delete_locked(name, entry, permit).await,
        };

        let moved = match self.unfinished_move_to_trash(name) {
            Some(key) => self.resume_rename(&key).await.map(|()| key),
            None => {
                let key = self.new_key(name);
                let mut trashed = Trashed::new(name, origin);
                let is_full = Room::on(&self.inner.root).is_ok_and(|room| room.is_below(Level::AboveTrash));
                trashed.was_replaced_on_full_disk = is_full && origin != Origin::Removed;

                let trashed = Record { trashed: Some(trashed), ..record.clone() };
                self.move_record(name, entry, &key, trashed).await.map(|()| key)
            }
        };

        match moved {
            Ok(key) => {
                self.announce(name, &record, Effect::Trashed { key: &key }, permit).await;
                Ok(())
            }
            Err(error) if Room::on(&self.inner.root).is_ok_and(|room| room.is_below(Level::Full)) => {
                Err(VolumeError::NoRoomForTrash { name: name.to_owned(), cause: Box::new(error) })
            }
            Err(error) => Err(error),
        }
    }

    /// Takes away all that this host has of a volume, without an event. The caller holds the entry's `work` lock.
    pub(super) async fn erase(
        &self,
        name: &str,
        entry: &Entry,
        durability: Durability,
        _permit: Permit,
    ) -> Result<(), VolumeError> {
        let record = entry.record().clone();
        if let Some(mut record) = record {
            record.phase = Phase::Removing;
            self.store(name, entry, record.clone(), Durability::Volatile).await?;

            // Also an image that was being filled to take the directory's place.
            Image::at(&self.of(name)).delete().await?;
            let local = Local { volumes: self.clone(), project: record.project };
            local.remove(&self.spec(name, &record)).await?;
            self.inner.table.delete(name, durability).await?;
        }

        self.entries().remove(name);
        *entry.record() = None;
        self.inner.changes.send_replace(());
        Ok(())
    }

    /// Has a volume's plugin delete its data. It does nothing for other volumes.
    pub(super) async fn delete_at_plugin(
        &self,
        name: &str,
        record: &Record,
        _permit: Permit,
    ) -> Result<(), VolumeError> {
        if let Store::Plugin(plugin) = &record.store {
            plugin::find(&self.inner.plugin_dirs, plugin)?.remove(&self.spec(name, record)).await?;
        }
        Ok(())
    }

    /// Deletes a volume's directory that has no record.
    pub(super) async fn delete_unrecorded(&self, name: &str, _permit: Permit) -> Result<(), VolumeError> {
        let this = self.clone();
        let name = name.to_owned();
        blocking(move || match directory::discard(&this, &name, None)? {
            Some(discarded) => directory::delete_discarded(&discarded),
            None => Ok(()),
        })
        .await
    }

    /// From now on the volume's data is its image, and its directory is deleted with its snapshots.
    pub async fn switch_to_image(&self, name: &str, _permit: Permit) -> Result<(), VolumeError> {
        self.change(name, |record| {
            record.store = Store::Image;
            record.options = BTreeMap::new();
        })
        .await?;

        let dir = self.of(name);
        blocking(move || directory::delete(&dir.join("data")).and(directory::delete(&dir.join("snapshots"))))
            .await
    }

    /// Deletes an image that was to take the place of a volume's directory.
    pub async fn delete_image(&self, stored: &Stored, _permit: Permit) -> Result<(), VolumeError> {
        Ok(stored.image.delete().await?)
    }

    /// Deletes the live data in a volume's image, if there is any. Its snapshots stay.
    pub async fn delete_live_data(&self, stored: &Stored, permit: Permit) -> Result<(), VolumeError> {
        if stored.image.live().exists() {
            Snapshots::of_image(&stored.image).delete_live().await?;
            self.announce_of(stored, Effect::Demoted, permit).await;
        }
        Ok(())
    }

    /// Replaces the live data in a volume's image, if there is any, by a snapshot.
    pub async fn promote_snapshot(
        &self,
        stored: &Stored,
        snapshot: &str,
        _permit: Permit,
    ) -> Result<(), VolumeError> {
        Ok(Snapshots::of_image(&stored.image).promote(snapshot).await?)
    }

    /// Deletes the snapshot that has the name `snapshot` on the disk, and `label` for users.
    pub async fn delete_snapshot(
        &self,
        stored: &Stored,
        snapshot: &str,
        label: &str,
        permit: Permit,
    ) -> Result<(), VolumeError> {
        stored.snapshots().delete(&[snapshot.to_owned()]).await?;
        self.announce_of(stored, Effect::SnapshotDeleted { label }, permit).await;
        Ok(())
    }

    /// Deletes automatic snapshots by name. They come and go every second, and make no events.
    pub async fn delete_automatic_snapshots(
        &self,
        stored: &Stored,
        snapshots: &[String],
        _permit: Permit,
    ) -> Result<(), VolumeError> {
        Ok(stored.snapshots().delete(snapshots).await?)
    }

    /// Deletes each snapshot for which there is a permit, and those that were received only in part. It makes no events.
    pub async fn prune_snapshots(
        &self,
        stored: &Stored,
        permit_for: impl Fn(&str) -> Option<Permit>,
    ) -> Result<(), VolumeError> {
        Ok(stored.snapshots().prune(|snapshot| permit_for(snapshot).is_none()).await?)
    }
}
