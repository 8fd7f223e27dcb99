//! What a node keeps for each stack in `git/STACK/`: its repository, its checkout, and the output of its runs. All of it is disposable.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::fs;
use tokio::sync::{Mutex, OwnedMutexGuard};

/// A workspace without a run for so long is deleted.
const MAX_IDLE: Duration = Duration::from_secs(30 * 24 * 3600);
/// What a file costs at least.
const BLOCK_BYTES: u64 = 4096;
/// A checkout leaves so much of the disk to containers.
const MIN_FREE_BYTES: u64 = 256 << 20;

#[derive(Debug)]
pub(crate) struct Workspaces {
    root: PathBuf,
    locks: parking_lot::Mutex<BTreeMap<String, Weak<Mutex<()>>>>,
}

/// The folder of one stack, for one run at a time.
#[derive(Debug)]
pub(crate) struct Workspace {
    path: PathBuf,
    _lock: OwnedMutexGuard<()>,
}

fn file_name(name: &str) -> io::Result<&str> {
    let is_plain =
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    is_plain.then_some(name).ok_or_else(|| io::ErrorKind::InvalidFilename.into())
}

impl Workspaces {
    pub(crate) fn new(root: PathBuf) -> Self {
        Self { root, locks: parking_lot::Mutex::default() }
    }

    pub(crate) async fn lock(&self, stack: &str) -> io::Result<Workspace> {
        let lock = {
            let mut locks = self.locks.lock();
            locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = locks.get(stack).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(stack.to_owned(), Arc::downgrade(&lock));
            lock
        };
        Ok(Workspace { path: self.root.join(file_name(stack)?), _lock: lock.lock_owned().await })
    }

    /// The file with the output of a run.
    pub(crate) fn output(&self, stack: &str, run: &str) -> io::Result<PathBuf> {
        Ok(self.root.join(file_name(stack)?).join("runs").join(file_name(run)?))
    }

    /// Also finds those of stacks that were unfollowed while this node was down.
    pub(crate) async fn remove_stale(&self) {
        let is_stale = |path: &Path| {
            path.join("runs")
                .metadata()
                .and_then(|found| found.modified())
                .is_ok_and(|at| at.elapsed().is_ok_and(|age| age > MAX_IDLE))
        };
        for entry in std::fs::read_dir(&self.root).into_iter().flatten().flatten() {
            if is_stale(&entry.path())
                && let Ok(workspace) = self.lock(&entry.file_name().to_string_lossy()).await
                && let Err(error) = workspace.remove().await
            {
                tracing::warn!(%error, "cannot delete a stale checkout");
            }
        }
    }
}

impl Workspace {
    fn cache(&self) -> PathBuf {
        self.path.join("cache")
    }

    /// Git's own directory. It is apart from the checkout, so that no build context has it.
    pub(crate) fn objects(&self) -> PathBuf {
        self.cache().join("objects")
    }

    pub(crate) fn checkout(&self) -> PathBuf {
        self.cache().join("checkout")
    }

    /// An empty folder for temporary files.
    pub(crate) async fn scratch(&self) -> io::Result<PathBuf> {
        let path = self.cache().join("tmp");
        remove(&path).await?;
        fs::create_dir(&path).await.map(|()| path)
    }

    /// Keeps the cache if it is complete and of this repository, and else empties it. Returns whether it was kept.
    pub(crate) async fn reuse(&self, url: &str) -> io::Result<bool> {
        let marker = self.cache().join("complete");
        if fs::read_to_string(&marker).await.is_ok_and(|found| found == stamp(url)) {
            return fs::remove_file(marker).await.map(|()| true);
        }
        self.clear().await?;
        fs::DirBuilder::new().recursive(true).mode(0o700).create(self.objects()).await?;
        fs::create_dir(self.checkout()).await?;
        fs::set_permissions(self.checkout(), std::os::unix::fs::PermissionsExt::from_mode(0o755))
            .await
            .map(|()| false)
    }

    pub(crate) async fn mark_reusable(&self, url: &str) -> io::Result<()> {
        fs::write(self.cache().join("complete"), stamp(url)).await
    }

    /// The bytes of the cache. Fails if the disk is nearly full.
    pub(crate) async fn size(&self) -> io::Result<u64> {
        let room = disk::Room::on(&self.path)?;
        if room.free < MIN_FREE_BYTES || room.is_below(disk::Level::Last) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let cache = self.cache();
        Ok(tokio::task::spawn_blocking(move || size_of(cache)).await?)
    }

    pub(crate) async fn clear(&self) -> io::Result<()> {
        remove(&self.cache()).await
    }

    pub(crate) async fn remove(self) -> io::Result<()> {
        remove(&self.path).await
    }
}

/// Nothing in the cache is synced, so it counts only until the next boot.
fn stamp(url: &str) -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default() + url
}

async fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Follows no link, and skips what git renames meanwhile.
fn size_of(directory: PathBuf) -> u64 {
    let mut open = vec![directory];
    let mut bytes = 0;
    while let Some(directory) = open.pop() {
        for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
            let Ok(found) = entry.metadata() else { continue };
            bytes += found.len().max(BLOCK_BYTES);
            open.extend(found.is_dir().then(|| entry.path()));
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_cache_is_reused_only_if_its_last_checkout_completed_for_the_same_repository() {
        let dir = tempfile::tempdir().unwrap();
        let workspaces = Workspaces::new(dir.path().to_owned());
        workspaces.lock("..").await.unwrap_err();
        let workspace = workspaces.lock("shop").await.unwrap();
        assert!(!workspace.reuse("a").await.unwrap());
        workspace.mark_reusable("a").await.unwrap();
        assert!(workspace.reuse("a").await.unwrap());
        assert!(!workspace.reuse("a").await.unwrap(), "the run before was killed");
        workspace.mark_reusable("a").await.unwrap();
        assert!(!workspace.reuse("b").await.unwrap());
    }
}
