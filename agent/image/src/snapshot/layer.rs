//! A layer on its way in: a directory nobody sees until it is complete and on the disk.

use std::fs::{DirBuilder, File};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use super::{DiffId, SnapshotError, Snapshots, Writeback, store, sync_dir, sync_file_system};

/// A directory that becomes a layer, or goes away when it is dropped.
#[derive(Debug)]
pub struct IncomingLayer {
    snapshots: Snapshots,
    path: PathBuf,
    directory: File,
    committed: bool,
}

impl IncomingLayer {
    pub(super) fn create(snapshots: Snapshots) -> Result<Self, SnapshotError> {
        let path = snapshots.fresh("incoming");
        DirBuilder::new().mode(0o755).create(&path).map_err(|fault| store(&path, &fault))?;
        let directory = File::open(&path).map_err(|fault| store(&path, &fault))?;
        Ok(Self { snapshots, path, directory, committed: false })
    }

    /// The directory to fill.
    pub fn directory(&self) -> BorrowedFd<'_> {
        self.directory.as_fd()
    }

    /// Wraps the input of the process that fills it.
    pub(crate) fn with_writeback(&self, feed: File) -> Writeback {
        Writeback::new(feed, self.path.clone())
    }

    /// Where it lies while it is filled.
    #[cfg(test)]
    pub(crate) fn path(&self) -> &std::path::Path {
        &self.path
    }

    /// Makes the directory the layer `layer`: one sync of the file system for all its files, then one rename. If the layer
    /// came into being meanwhile, that one stays. Blocking.
    ///
    /// # Errors
    /// When the disk refuses; the layer is not there then.
    pub fn commit(self, layer: &DiffId) -> Result<(), SnapshotError> {
        self.commit_over(layer, None)
    }

    /// As [`IncomingLayer::commit`]. With a `base`, which the caller keeps from being collected, the directory is a delta.
    pub(crate) fn commit_over(mut self, layer: &DiffId, base: Option<&DiffId>) -> Result<(), SnapshotError> {
        sync_file_system(self.directory(), &self.path)?;
        let snapshots = &self.snapshots;
        let whole = snapshots.whole_path(layer);
        // Held until the rename is done, so that no layer is stored in both ways.
        let mut bases = snapshots.inner.bases.lock();
        if bases.contains_key(layer) || whole.is_dir() {
            return Ok(());
        }
        let target = base.map_or(whole, |base| snapshots.delta_path(layer, base));
        std::fs::rename(&self.path, &target).map_err(|fault| store(&target, &fault))?;
        bases.extend(base.map(|base| (layer.clone(), base.clone())));
        drop(bases);
        self.committed = true;
        target.parent().map_or(Ok(()), sync_dir)
    }

    /// As [`IncomingLayer::commit`], for what need not outlive a power cut: under a name that is nobody's digest. Blocking.
    pub fn keep_unsynced(mut self, name: &DiffId) -> Result<(), SnapshotError> {
        let target = self.snapshots.layer_path(name);
        std::fs::rename(&self.path, &target).map_err(|fault| store(&target, &fault))?;
        self.committed = true;
        Ok(())
    }
}

impl Drop for IncomingLayer {
    fn drop(&mut self) {
        if !self.committed
            && let Err(fault) = self.snapshots.discard(&self.path)
        {
            tracing::warn!(error = %fault, "cannot delete an incomplete layer; it stays until the next start");
        }
    }
}
