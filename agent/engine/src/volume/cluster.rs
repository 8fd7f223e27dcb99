//! Volumes whose data a cluster moves between hosts. The engine keeps a [`Mark`] on each, and by it alone decides whether a
//! container may start; everything else is the agent's.

use std::path::PathBuf;

use agent_runtime::keeper::boot_ms;
use agent_volume::image::Image;
use agent_volume::snapshots::Snapshots;
use serde::{Deserialize, Serialize};

use super::driver::Store;
use super::{Record, VolumeConfig, VolumeError, Volumes};
use crate::records::Durability;
use container_spec::mount::{Kind, Mount};

/// Says whose data a volume holds. It is on the disk, so it holds also before the agent has heard from a controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// Tells cluster volumes of one name apart.
    pub id: u64,
    /// In which it got this role.
    pub epoch: u64,
    /// What may be done with it.
    pub role: Role,
    /// Containers run on it only under a lease.
    pub needs_lease: bool,
    /// It is still of the driver `local`, and can be removed on this host.
    #[serde(default)]
    pub is_plain: bool,
}

/// What may be done with a marked volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Containers may use it.
    Live,
    /// It is leaving: no container starts on it.
    Sealed,
    /// It is a copy, or not complete: nobody sees it.
    Copy,
}

/// All that this host has under a volume's name.
#[derive(Debug, Clone)]
pub struct Stored {
    /// What it was created with.
    pub config: VolumeConfig,
    /// `None`: it is this host's own.
    pub mark: Option<Mark>,
    /// An image's content was copied into it.
    pub filled: bool,
    /// The engine's directory for it, which goes when it does.
    pub dir: PathBuf,
    /// Where its data is an image, or will be.
    pub image: Image,
    /// Whether it is.
    pub is_image: bool,
    /// Its data, once that is mounted.
    pub data: PathBuf,
}

impl Stored {
    /// Whether its data is in the engine's directory, and not with a plugin or a device.
    pub fn is_movable(&self) -> bool {
        self.config.driver.is_empty() && !self.config.options.contains_key("device")
    }

    /// The volume's snapshots. A volume in an image must be mounted to reach them.
    pub fn snapshots(&self) -> Snapshots {
        if self.is_image { Snapshots::of_image(&self.image) } else { Snapshots::of_directory(&self.dir) }
    }

    /// Whether snapshots of it can be taken.
    pub fn can_have_snapshots(&self) -> bool {
        self.is_movable() && self.snapshots().are_possible()
    }
}

impl Volumes {
    /// What this host has under a name, copies included.
    pub fn stored(&self, name: &str) -> Option<Stored> {
        let record = self.entry(name).ok()?.usable()?;
        let driver = if let Store::Plugin(plugin) = &record.store { plugin.clone() } else { String::new() };
        let Record { labels, options, anonymous, mark, filled, store, .. } = record;
        Some(Stored {
            config: VolumeConfig { name: name.to_owned(), driver, labels, options, anonymous },
            mark,
            filled,
            dir: self.of(name),
            image: Image::at(&self.of(name)),
            is_image: store == Store::Image,
            data: self.data(name),
        })
    }

    /// All volumes that have a mark, except those in the trash.
    pub fn marked(&self) -> Vec<Stored> {
        let named = self
            .snapshot()
            .into_iter()
            .filter(|(_, entry)| entry.record().as_ref().is_some_and(|record| record.trashed.is_none()));
        let all = named.filter_map(|(name, _)| self.stored(&name));
        all.filter(|stored| stored.mark.is_some()).collect()
    }

    /// Creates an empty directory with a mark.
    pub async fn create_marked(
        &self,
        config: VolumeConfig,
        mark: Mark,
        filled: bool,
    ) -> Result<Stored, VolumeError> {
        let name = config.name.clone();
        self.ensure_with(config, Some(mark), Durability::Volatile).await?;
        self.change(&name, |record| record.filled = filled).await?;
        self.stored(&name).ok_or(VolumeError::NotFound(name))
    }

    pub(super) async fn change(
        &self,
        name: &str,
        change: impl FnOnce(&mut Record),
    ) -> Result<(), VolumeError> {
        let entry = self.entry(name)?;
        let _work = entry.work.lock().await;
        let before = entry.usable().ok_or_else(|| VolumeError::NotFound(name.to_owned()))?;
        let mut record = before.clone();
        change(&mut record);
        // Nobody may act on it before it is on the disk.
        self.inner.table.put(name, &record, Durability::Synced).await?;
        *entry.record() = Some(record);
        Ok(())
    }

    /// Replaces a volume's mark, durably.
    pub async fn set_mark(&self, name: &str, mark: Option<Mark>) -> Result<(), VolumeError> {
        self.change(name, |record| record.mark = mark).await
    }

    /// Mounts the image of a volume, also of a copy.
    pub async fn mount_image(&self, name: &str) -> Result<(), VolumeError> {
        let entry = self.entry(name)?;
        let image = Image::at(&self.of(name));
        // The lock is held until the mount has ended, also if the caller gives up.
        let mounting = tokio::spawn(async move {
            let _work = entry.work.lock().await;
            image.mount().await
        });
        Ok(mounting.await.map_err(|error| super::host("mount", &self.of(name), error))??)
    }

    /// Until when, by [`boot_ms`], containers may use a volume; `None`: it has had no lease since this engine started.
    pub fn lease(&self, name: &str) -> Option<u64> {
        self.inner.leases.lock().get(name).copied()
    }

    pub(crate) fn extend_lease(&self, name: &str, until_ms: u64) {
        let mut leases = self.inner.leases.lock();
        let known = leases.entry(name.to_owned()).or_default();
        *known = until_ms.max(*known);
    }

    /// The first of these mounts' leases to end, with its volume; `None`: they need none.
    pub(crate) fn deadline<'a>(&self, mounts: &'a [Mount]) -> Option<(u64, &'a str)> {
        let needs_lease = |name: &&str| {
            let record = self.entry(name).ok().and_then(|entry| entry.usable());
            record.and_then(|record| record.mark).is_some_and(|mark| mark.needs_lease)
        };
        let names =
            mounts.iter().filter(|mount| mount.kind == Kind::Volume).map(|mount| mount.source.as_str());
        names.filter(needs_lease).map(|name| (self.lease(name).unwrap_or_default(), name)).min()
    }

    /// As [`Volumes::deadline`], for a container that is to start.
    pub(crate) fn check_leases(&self, mounts: &[Mount]) -> Result<Option<u64>, VolumeError> {
        match self.deadline(mounts) {
            Some((until_ms, name)) if until_ms <= boot_ms() => Err(VolumeError::NoLease(name.to_owned())),
            other => Ok(other.map(|(until_ms, _)| until_ms)),
        }
    }
}
