//! Fills a new volume, or an entry of the trash that is to replace one: from a backup, a snapshot or another volume.

use std::path::{Path, PathBuf};

use agent_engine::boot_ms;
use agent_engine::storage::rsync::{self, Mirror};
use agent_engine::storage::snapshots::Snapshots;
use agent_engine::storage::{Error, restic, tool};
use agent_engine::volume::{Origin, Stored};
use proto::v1::repository_report::Reading;
use proto::v1::{FileValue, VolumeOrigin};

use super::conversion::copy_snapshots;
use super::freeze::Purpose;
use super::holder::too_small;
use super::room::needs_of_copy;
use super::{ClusterVolumes, Fault};

/// An entry of the trash that is deleted again unless it is kept, also when its caller hangs up.
pub(super) struct Staged {
    volumes: ClusterVolumes,
    pub(super) stored: Stored,
    is_kept: bool,
}

impl Staged {
    /// Answers its key.
    pub(super) async fn keep(mut self) -> Result<String, Fault> {
        self.volumes.store().finish_staging(&self.stored.config.name).await?;
        self.is_kept = true;
        Ok(self.stored.config.name.clone())
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        let key = self.stored.config.name.clone();
        if !self.is_kept
            && let Ok(permit) = self.volumes.unfinished(&key)
        {
            let store = self.volumes.store().clone();
            // If this fails, the agent's next start deletes it.
            tokio::spawn(async move { store.delete(&key, permit).await });
        }
    }
}

/// Whether both are plain directories on a disk with reflinks. No tree can be moved into or out of a project quota.
fn can_share_blocks(source: &Stored, target: &Stored) -> bool {
    let is_plain = |it: &Stored| it.image.size().is_none() && !it.config.options.contains_key("size");
    is_plain(source) && is_plain(target) && source.can_have_snapshots()
}

impl ClusterVolumes {
    /// An empty entry for a restore of the volume `name`.
    pub(super) async fn stage(&self, name: &str) -> Result<Staged, Fault> {
        self.stage_for(name, Origin::FetchedForRestore).await
    }

    /// An empty entry for data of the volume `name`.
    pub(super) async fn stage_for(&self, name: &str, purpose: Origin) -> Result<Staged, Fault> {
        let stored = self.store().begin_staging(name, purpose).await?;
        Ok(Staged { volumes: self.clone(), stored, is_kept: false })
    }

    /// Gives a new volume its size, lets `write` fill its directory, and syncs that.
    pub(super) async fn fill<F: Future<Output = Result<(), Fault>>>(
        &self,
        stored: &Stored,
        size: u64,
        write: impl FnOnce(PathBuf) -> F,
    ) -> Result<(), Fault> {
        let mut data = stored.data.clone();
        if size != 0 {
            let name = &stored.config.name;
            // Data that is to replace a volume gets the file system which that has.
            let replaced = self.store().staging_of(name).and_then(|(name, _)| self.store().stored(&name));
            let wish = replaced.filter(|it| it.image.size().is_some()).map(|it| it.image.filesystem());

            self.format(stored, size, wish).await?;
            stored.image.create_live().await?;
            self.store().switch_to_image(name, self.unfinished(name)?).await?;
            data = stored.image.live();
        }

        Box::pin(write(data.clone())).await.map_err(|fault| too_small(fault, size))?;
        Ok(tool::sync(&data).await?)
    }

    /// Fills the directory `data` of the new volume `stored`.
    pub(super) async fn fill_from(
        &self,
        origin: &VolumeOrigin,
        secret: Option<&FileValue>,
        stored: &Stored,
        data: &Path,
    ) -> Result<(), Fault> {
        match Box::pin(self.write_origin(origin, secret, stored, data)).await {
            Err(Fault::Storage(error)) if error.is_full() && stored.image.size().is_some() => {}
            written => return written,
        }

        // The data of a volume that was full takes more room when it is written anew.
        stored.image.use_reserve().await?;
        self.empty_new_image(stored).await?;
        Box::pin(self.write_origin(origin, secret, stored, data)).await
    }

    /// Deletes what a failed attempt has written to the image of a new volume.
    async fn empty_new_image(&self, stored: &Stored) -> Result<(), Fault> {
        self.store().delete_live_data(stored, self.unfinished(&stored.config.name)?).await?;
        Snapshots::of_image(&stored.image).reclaim().await?;
        Ok(stored.image.create_live().await?)
    }

    async fn write_origin(
        &self,
        origin: &VolumeOrigin,
        secret: Option<&FileValue>,
        stored: &Stored,
        data: &Path,
    ) -> Result<(), Fault> {
        if !origin.is_backup {
            let (assigned, source) = self.held(&origin.volume).await?;
            return self.using(&assigned, self.clone_into(&source, &origin.snapshot, stored, data)).await;
        }
        let repository =
            self.repository(&origin.repository, &origin.secret, secret)?.read_only(true).open().await?;

        let needs = self.needs_of_backup(&repository, origin);
        let restore =
            async { Ok(repository.restore(&origin.snapshot, data.parent().unwrap_or(data)).await?) };
        match self.write_to_volume(stored, needs, restore).await {
            Err(Fault::Storage(error))
                if error.is_full() && stored.image.size().is_some() && !restic::keeps_holes().await => {}
            Err(Fault::Storage(error @ Error::Tool { .. })) if !error.is_full() => {
                // The cluster may not know the volume of a repository that a user has named.
                if origin.volume.is_empty() {
                    return Err(Fault::refused(format!(
                        "the backup in {} cannot be restored. It may be damaged: try another one. {error}",
                        origin.repository
                    )));
                }

                self.report_reading(&origin.volume, &origin.repository, Reading::Damaged).await;
                return Err(Fault::refused(format!(
                    "the backup of volume {0} cannot be restored, and nothing was replaced. It may be damaged: try another one from \
                     `ctl backup ls --volume {0}`, with `ctl backup restore {0}@ID`. {error}",
                    origin.volume
                )));
            }
            restored => return restored,
        }

        // This restic writes holes as zeros. The host's disk may have room for those, and rsync makes holes of them again.
        self.empty_new_image(stored).await?;

        let unpacked = stored.dir.join("unpacked");
        let needs = self.needs_of_backup(&repository, origin).await;
        let restore = async { Ok(repository.restore(&origin.snapshot, &unpacked).await?) };
        self.write_to_disk(stored, needs, restore).await?;

        let copied = rsync::copy(&self.directory(unpacked.join("data")), data).await;
        let deleted = tokio::fs::remove_dir_all(&unpacked).await.map_err(Error::host("delete", &unpacked));
        Ok(copied.and(deleted)?)
    }

    /// Copies a snapshot of a volume into `data`, the directory of `target`; without one, the volume as it is at one instant.
    pub(super) async fn clone_into(
        &self,
        source: &Stored,
        snapshot: &str,
        target: &Stored,
        data: &Path,
    ) -> Result<(), Fault> {
        let snapshots = source.snapshots();
        let shares_blocks = can_share_blocks(source, target);

        if !snapshot.is_empty() {
            let name = self.find_snapshot(source, snapshot).await?;
            let reading = snapshots.read(&name)?;
            if shares_blocks {
                return Ok(reading.clone_into(data).await?);
            }
            return self.copy_snapshot(&snapshots.path(&name), target, data).await;
        }

        if snapshots.are_subvolumes() {
            let name = format!("clone-{}", boot_ms());
            let parent = snapshots.take_temporary(&name).await?;
            let copied = self.copy_snapshot(&parent.join("data"), target, data).await;
            let deleted = snapshots.delete_temporary(&name).await;
            return copied.and(deleted.map_err(Fault::from));
        }

        let volume = std::slice::from_ref(&source.config.name);
        // rsync can still copy what gets no draft, as on a full disk.
        if source.can_have_snapshots()
            && let Ok(draft) = snapshots.draft_reflinks().await
        {
            let capture = Box::pin(draft.capture());
            let captured = self.while_frozen(volume, Purpose::Clone, capture).await?;
            let instant = captured?;
            if shares_blocks {
                return Ok(instant.commit(data).await?);
            }
            return self.copy_snapshot(&instant.parent().join("data"), target, data).await;
        }

        let live = self.directory(source.data.clone());
        let copy = async {
            let mut mirror = Mirror::new(data.to_owned());
            mirror.pass(&live, live.clock_ms().await?, false).await?;
            let last_pass = Box::pin(mirror.pass(&live, 0, true));
            let copied = self.while_frozen(volume, Purpose::Clone, last_pass).await?;
            Ok(copied?)
        };
        self.write_to_volume(target, needs_of_copy(&source.data), copy).await
    }

    /// As [`ClusterVolumes::fill_from`] for a snapshot, and the new volume also gets all snapshots of the old one if they fit.
    pub(super) async fn fill_with_snapshots(
        &self,
        origin: &VolumeOrigin,
        stored: &Stored,
        data: &Path,
    ) -> Result<(), Fault> {
        let key = &stored.config.name;
        let (assigned, source) = self.held(&origin.volume).await?;
        let name = self.find_snapshot(&source, &origin.snapshot).await?;
        let target = self.store().stored(key).unwrap_or_else(|| stored.clone());

        if target.is_image || can_share_blocks(&source, &target) {
            let copy = async { Ok(copy_snapshots(&source.snapshots(), &target.snapshots()).await?) };
            match self.using(&assigned, copy).await {
                Ok(()) if target.is_image => {
                    return Ok(self.store().promote_snapshot(&target, &name, self.unfinished(key)?).await?);
                }
                Err(Fault::Storage(error)) if error.is_full() => {
                    let permit = self.unfinished(key)?;
                    self.store().prune_snapshots(&target, |_| Some(permit)).await?;
                    target.snapshots().reclaim().await?;
                }
                copied => copied?,
            }
        }
        self.fill_from(origin, None, stored, data).await
    }

    async fn copy_snapshot(&self, path: &Path, target: &Stored, data: &Path) -> Result<(), Fault> {
        let copy = async { Ok(rsync::copy(&self.directory(path.to_owned()), data).await?) };
        self.write_to_volume(target, needs_of_copy(path), copy).await
    }
}
