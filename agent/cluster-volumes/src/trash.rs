//! This node's trash: emptied in time, reported to the controllers, and given names again.

use std::time::Duration;

use agent_base::now_ms;
use agent_engine::volume::{Stored, VolumeError, is_set_aside};
use container_spec::mount::backup::GRACE_PERIOD;
use proto::v1::volume_assignment::Role;
use proto::v1::{DiskVolume, RenameVolumeRequest, ReportTrashRequest, TrashEntry};

use super::{ClusterVolumes, Fault, archive, controllers, inventory};

/// Between two looks at the disk.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(2);
/// A prune removes many volumes, which are reported together.
const REPORT_PAUSE: Duration = Duration::from_millis(500);
const MAX_REPORTED: usize = 1000;

impl ClusterVolumes {
    /// Oldest first.
    pub fn trash(&self) -> Vec<TrashEntry> {
        let shown = |entry: agent_engine::volume::TrashEntry| TrashEntry {
            volume: Some(DiskVolume { name: entry.name, ..inventory::describe(&entry.stored) }),
            key: entry.stored.config.name,
            removed_at_ms: entry.at_ms,
            expires_at_ms: entry.at_ms + GRACE_PERIOD.as_secs() * 1000,
        };
        self.store().trash_entries().into_iter().map(shown).collect()
    }

    fn is_replacement(&self, key: &str) -> bool {
        self.assignments().iter().any(|assigned| assigned.replacement == key)
    }

    /// Deletes volumes from the trash for good.
    pub async fn empty_trash(&self, keys: &[String]) -> Result<(), Fault> {
        for entry in self.trash().into_iter().filter(|entry| keys.contains(&entry.key)) {
            if !self.is_replacement(&entry.key) {
                self.store().remove_marked(&entry.key).await?;
            }
        }
        Ok(())
    }

    /// Lets the trash give way to so many bytes.
    pub(super) async fn reclaim(&self, bytes: u64) {
        if let Err(error) = self.store().expire_trash(now_ms(), bytes, |key| self.is_replacement(key)).await {
            tracing::warn!(%error, "cannot delete a volume of the trash");
        }
    }

    /// The least that emptying the trash would free.
    pub(super) async fn trash_bytes(&self) -> u64 {
        let mut bytes = 0;
        for entry in self.store().trash_entries().into_iter().filter(|entry| !entry.is_staged) {
            bytes += match entry.stored.image.size() {
                Some(size) => size + agent_engine::storage::image::RESERVE,
                None => self.directory(entry.stored.data).bytes_changed_since(0).await.unwrap_or_default(),
            };
        }
        bytes
    }

    /// Gives a volume a file system of its own. The trash gives way, unless even that would not make it fit.
    pub(super) async fn format(&self, stored: &Stored, size: u64) -> Result<(), Fault> {
        if stored.image.size().is_none() && self.check_free_space(size).await.is_ok() {
            self.reclaim(size + 2 * agent_engine::storage::image::RESERVE).await;
        }
        Ok(stored.image.format(size).await?)
    }

    /// Deletes what has expired, and does not wake up while the trash is empty.
    pub(super) async fn keep_trash(&self) {
        let mut changes = self.store().changes();
        while !self.store().trash_entries().is_empty() || changes.changed().await.is_ok() {
            tokio::time::sleep(EXPIRY_INTERVAL).await;
            self.reclaim(0).await;
        }
    }

    pub(super) async fn report_trash(&self) {
        let mut sessions = self.0.knows_disks.subscribe();
        let mut changes = self.store().changes();
        let mut reported = None;
        loop {
            let names = self.store().list().into_iter().map(|volume| volume.name);
            let has_id = |entry: &TrashEntry| entry.volume.as_ref().is_some_and(|volume| volume.id != 0);
            let request = ReportTrashRequest {
                entries: self.trash().into_iter().rev().filter(has_id).take(MAX_REPORTED).collect(),
                set_aside: names.filter(|name| is_set_aside(name)).take(MAX_REPORTED).collect(),
            };
            if *sessions.borrow() && reported.as_ref() != Some(&request) {
                reported = Some(request.clone());
                if self
                    .call(controllers::TIMEOUT, async move |mut client| client.report_trash(request).await)
                    .await
                    .is_err()
                {
                    reported = None;
                    changes.mark_changed();
                }
            }
            tokio::time::sleep(REPORT_PAUSE).await;
            tokio::select! {
                _ = sessions.changed() => reported = None,
                _ = changes.changed() => {}
            }
        }
    }

    /// For data that no cluster has assigned.
    pub async fn rename(&self, request: RenameVolumeRequest) -> Result<(), Fault> {
        let RenameVolumeRequest { from, name, replace } = request;
        if !self.trash().iter().any(|entry| entry.key == from) {
            self.check_own(&from)?;
        }
        if self.assignment(&name).is_some() {
            return Err(VolumeError::OfCluster(name).into());
        }
        if replace && from != name && self.store().stored(&name).is_some() {
            self.check_unused(&name).await?;
            self.store().get(&name)?;
            self.store().stored(&name).as_ref().map(archive::check_here).transpose()?;
            self.store().move_to_trash(&name).await?;
        }
        Ok(self.store().rename(&from, &name, None, None).await?)
    }

    fn check_own(&self, name: &str) -> Result<(), Fault> {
        let found = self.0.engine.volume(name)?;
        let name = name.to_owned();
        self.store().stored(&name).as_ref().map(archive::check_here).transpose()?;
        let is_marked = self.store().stored(&name).is_some_and(|stored| stored.mark.is_some());
        let refusal = match found {
            found if !found.containers.is_empty() => {
                VolumeError::InUse { name, containers: found.containers }
            }
            found if !found.services.is_empty() => VolumeError::OfService { name, services: found.services },
            _ if self
                .assignment(&name)
                .is_some_and(|assigned| is_marked || assigned.role() == Role::Holder) =>
            {
                VolumeError::OfCluster(name)
            }
            _ => return Ok(()),
        };
        Err(refusal.into())
    }
}
