//! Fills a new volume, or an entry of the trash that is to replace one: from a backup, a snapshot or another volume.

use std::path::{Path, PathBuf};

use agent_engine::boot_ms;
use agent_engine::storage::rsync::{self, Mirror};
use agent_engine::storage::{Error, restic, tool};
use agent_engine::volume::{Origin, Stored};
use proto::v1::repository_report::Reading;
use proto::v1::{FileValue, VolumeOrigin};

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
            self.format(stored, size).await?;
            stored.image.create_live().await?;
            let name = &stored.config.name;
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
        stored.image.reclaim().await?;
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
        if !snapshot.is_empty() {
            let path = source.image.snapshot_path(&self.find_snapshot(source, snapshot).await?);
            return self.copy_snapshot(&path, target, data).await;
        }

        if source.is_image {
            let instant = [source.image.root().join(format!("clone-{}", boot_ms()))];
            source.image.snapshot_to(&instant[0]).await?;
            let copied = self.copy_snapshot(&instant[0], target, data).await;
            let deleted = source.image.delete_subvolumes(&instant).await;
            return copied.and(deleted.map_err(Fault::from));
        }

        let live = self.directory(source.data.clone());
        let copy = async {
            let mut mirror = Mirror::new(data.to_owned());
            mirror.pass(&live, live.clock_ms().await?, false).await?;
            let last_pass = Box::pin(mirror.pass(&live, 0, true));
            Ok(self.while_frozen(std::slice::from_ref(&source.config.name), last_pass).await??)
        };
        self.write_to_volume(target, needs_of_copy(&source.data), copy).await
    }

    async fn copy_snapshot(&self, path: &Path, target: &Stored, data: &Path) -> Result<(), Fault> {
        let copy = async { Ok(rsync::copy(&self.directory(path.to_owned()), data).await?) };
        self.write_to_volume(target, needs_of_copy(path), copy).await
    }
}
