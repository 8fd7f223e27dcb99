//! Fills a new volume, or an entry of the trash that is to replace one: from a backup, a snapshot or another volume.

use std::path::{Path, PathBuf};

use agent_engine::boot_ms;
use agent_engine::storage::rsync::{self, Mirror};
use agent_engine::storage::{Error, restic, tool};
use agent_engine::volume::{Stored, Volumes};
use proto::v1::{FileValue, VolumeOrigin};

use super::holder::too_small;
use super::{ClusterVolumes, Fault};

/// An entry of the trash that is deleted again unless it is kept, also when its caller hangs up.
pub(super) struct Staged {
    store: Volumes,
    pub(super) stored: Stored,
    is_kept: bool,
}

impl Staged {
    /// Answers its key.
    pub(super) async fn keep(mut self) -> Result<String, Fault> {
        self.store.finish_staging(&self.stored.config.name).await?;
        self.is_kept = true;
        Ok(self.stored.config.name.clone())
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        if !self.is_kept {
            let store = self.store.clone();
            let key = self.stored.config.name.clone();
            // If this fails, the agent's next start deletes it.
            tokio::spawn(async move { store.remove_marked(&key).await });
        }
    }
}

impl ClusterVolumes {
    /// An empty entry for data that is to be the volume `name`.
    pub(super) async fn stage(&self, name: &str) -> Result<Staged, Fault> {
        Ok(Staged {
            store: self.store().clone(),
            stored: self.store().begin_staging(name).await?,
            is_kept: false,
        })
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
            self.store().switch_to_image(&stored.config.name).await?;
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
        if !origin.is_backup {
            let (assigned, source) = self.held(&origin.volume).await?;
            return self.using(&assigned, self.clone_into(&source, &origin.snapshot, data)).await;
        }
        let repository = self.repository(&origin.repository, &origin.secret, secret)?.open(false).await?;
        match repository.restore(&origin.snapshot, data.parent().unwrap_or(data)).await {
            Err(error)
                if error.is_full() && stored.image.size().is_some() && !restic::keeps_holes().await => {}
            restored => return Ok(restored?),
        }
        // This restic writes holes as zeros. The host's disk may have room for those, and rsync makes holes of them again.
        stored.image.delete_subvolumes(&[stored.image.live()]).await?;
        stored.image.reclaim().await?;
        stored.image.create_live().await?;
        let unpacked = stored.dir.join("unpacked");
        repository.restore(&origin.snapshot, &unpacked).await?;
        rsync::copy(&self.directory(unpacked.join("data")), data).await?;
        Ok(tokio::fs::remove_dir_all(&unpacked).await.map_err(Error::host("delete", &unpacked))?)
    }

    /// Copies a snapshot of a volume; without one, the volume as it is at one instant.
    pub(super) async fn clone_into(
        &self,
        source: &Stored,
        snapshot: &str,
        target: &Path,
    ) -> Result<(), Fault> {
        if !snapshot.is_empty() {
            let path = source.image.snapshot_path(&self.find_snapshot(source, snapshot).await?);
            return Ok(rsync::copy(&self.directory(path), target).await?);
        }
        if source.is_image {
            let instant = [source.image.root().join(format!("clone-{}", boot_ms()))];
            source.image.snapshot_to(&instant[0]).await?;
            let copied = rsync::copy(&self.directory(instant[0].clone()), target).await;
            return Ok(copied.and(source.image.delete_subvolumes(&instant).await)?);
        }
        let live = self.directory(source.data.clone());
        let mut mirror = Mirror::new(target.to_owned());
        mirror.pass(&live, live.clock_ms().await?, false).await?;
        self.while_frozen(std::slice::from_ref(&source.config.name), Box::pin(mirror.pass(&live, 0, true)))
            .await??;
        Ok(())
    }
}
