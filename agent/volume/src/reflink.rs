//! Snapshots as trees of files that share their blocks with the live data. They work in an image with XFS, and for a plain
//! directory on a host whose own file system has reflinks.
//!
//! ```text
//! data                       the live data
//! snapshots/NAME             complete, and on the disk; whoever reads one holds a shared lock on it
//! snapshots/.partial-N/data  being written, for as long as `.partial-N` is locked
//! snapshots/.deleted-N       being deleted
//! ```
//!
//! Cloning a tree takes time, and is not atomic. So a [`Draft`] clones it while its writers run, and they are frozen only while
//! it catches up with what they have changed since.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use rustix::fs::{Mode, OFlags};

use crate::Error;
use crate::tool::{self, blocking};
use crate::tree::{Listing, Replica, Root, stream};

/// A tree with more files takes seconds to clone, and its writers would notice the freeze.
pub const MANY_FILES: usize = 100_000;

/// What `statfs` calls XFS and btrfs.
const FILESYSTEMS: [u64; 2] = [0x5846_5342, 0x9123_683e];

/// Held while a partial tree gets its lock, and while a sweep looks for trees that have none.
static CREATING: Mutex<()> = Mutex::new(());

/// Whether files in this directory can share their blocks, and tell which they share.
pub fn is_supported(dir: &Path) -> bool {
    let probe = || {
        let kind = u64::try_from(rustix::fs::statfs(dir)?.f_type).unwrap_or_default();
        if !FILESYSTEMS.contains(&kind) {
            return Ok(false);
        }

        // An old XFS has none. On a full disk the probe fails too, but with another error.
        let empty = || rustix::fs::open(dir, OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC, Mode::RUSR);
        rustix::fs::ioctl_ficlone(empty()?, empty()?).map(|()| true)
    };
    probe().unwrap_or_else(|error| error == rustix::io::Errno::NOSPC)
}

/// The size of a tree.
#[derive(Debug, Clone, Copy)]
pub struct Size {
    pub entries: usize,
    pub allocated_bytes: u64,
}

/// Measures a tree. It stops when it has found more than `limit` entries.
pub async fn measure(dir: &Path, limit: usize) -> Result<Size, Error> {
    blocking("measure", dir, move |dir| {
        let listing = Listing::read_at_most(&Root::open(dir)?, &Listing::default(), limit)?;
        Ok(Size { entries: listing.entries.len(), allocated_bytes: listing.allocated_bytes() })
    })
    .await
}

/// The live data and the snapshots in one directory.
#[derive(Debug, Clone)]
pub struct Trees {
    root: PathBuf,
}

/// A snapshot that cannot be deleted while this exists.
#[derive(Debug)]
pub struct Reading(pub(crate) Root);

impl Reading {
    /// Clones the snapshot into an empty directory of the same file system.
    pub async fn clone_into(self, target: &Path) -> Result<(), Error> {
        blocking("clone a snapshot into", target, move |target| Replica::at(target)?.update(&self.0, true))
            .await
    }
}

impl Trees {
    pub fn at(root: &Path) -> Self {
        Self { root: root.to_owned() }
    }

    fn live(&self) -> PathBuf {
        self.root.join("data")
    }

    fn dir(&self) -> PathBuf {
        self.root.join("snapshots")
    }

    /// Where a snapshot is.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir().join(name)
    }

    fn names(&self) -> io::Result<Vec<String>> {
        let entries = match fs::read_dir(self.dir()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };

        let mut names = Vec::new();
        for entry in entries {
            names.extend(entry?.file_name().into_string());
        }
        names.sort_unstable();
        Ok(names)
    }

    /// The names of the snapshots, sorted.
    pub fn list(&self) -> Result<Vec<String>, Error> {
        let mut names = self.names().map_err(Error::host("list", &self.dir()))?;
        names.retain(|name| !name.starts_with('.'));
        Ok(names)
    }

    /// Opens a snapshot. It also works for those of btrfs.
    pub fn read(&self, name: &str) -> Result<Reading, Error> {
        let path = self.path(name);
        let root = Root::open(&path).map_err(Error::host("open", &path))?;

        if root.file().try_lock_shared().is_err() || !path.exists() {
            return Err(Error::Interrupted("the snapshot was deleted meanwhile".to_owned()));
        }
        Ok(Reading(root))
    }

    /// Clones the live data while its writers run.
    pub async fn draft(&self) -> Result<Draft, Error> {
        let this = self.clone();
        blocking("take a snapshot of", &self.live(), move |live| {
            let source = Root::open(live)?;
            let partial = Partial::create(&this)?;
            let mut replica = Replica::at(&partial.data())?;

            // The second pass is quick, and so leaves little for the last one.
            replica.update(&source, false)?;
            replica.update(&source, false)?;
            Ok(Draft { source, replica, partial })
        })
        .await
    }

    /// Creates the snapshot `name` from a stream of changes, durably.
    pub(crate) async fn receive(
        &self,
        name: &str,
        parent: Option<&str>,
        input: impl Read + Send + 'static,
    ) -> Result<(), Error> {
        let parent = parent.map(|parent| self.read(parent)).transpose()?;
        let this = self.clone();

        let path = self.path(name);
        let partial = blocking("receive", &path, move |_| {
            let partial = Partial::create(&this)?;
            let mut replica = Replica::at(&partial.data())?;
            if let Some(parent) = parent {
                replica.update(&parent.0, true)?;
            }
            stream::apply(input, &replica.root).map(|()| partial)
        });
        partial.await?.commit(&path).await
    }

    /// Gives this directory the snapshot `name`, as a clone of one from the same file system.
    pub async fn adopt(&self, name: &str, snapshot: Reading) -> Result<(), Error> {
        self.clone_to(snapshot, &self.path(name)).await
    }

    /// Creates the live data, which does not exist, as a clone of a snapshot.
    pub(crate) async fn create_live_from(&self, name: &str) -> Result<(), Error> {
        self.clone_to(self.read(name)?, &self.live()).await
    }

    async fn clone_to(&self, snapshot: Reading, path: &Path) -> Result<(), Error> {
        let partial = Partial::create(self).map_err(Error::host("write to", &self.dir()))?;
        snapshot.clone_into(&partial.data()).await?;
        partial.commit(path).await
    }

    /// Deletes the live data, if there is any.
    pub(crate) async fn delete_live(&self) -> Result<(), Error> {
        self.delete_tree(&self.live()).await
    }

    /// Deletes those of these snapshots that exist. One that is being read stays, and is an error.
    pub(crate) async fn delete(&self, names: &[String]) -> Result<(), Error> {
        let mut outcome = Ok(());
        for name in names {
            outcome = outcome.and(self.delete_tree(&self.path(name)).await);
        }
        outcome
    }

    async fn delete_tree(&self, path: &Path) -> Result<(), Error> {
        let Some(tree) = lock_for_deletion(path)? else { return Ok(()) };

        let deleted = self.dir().join(unique_name(".deleted"));
        let dir = self.dir();
        blocking("delete", path, move |path| {
            // No power cut may leave half of the tree under its name.
            fs::rename(path, &deleted)?;
            File::open(dir)?.sync_all()?;
            fs::remove_dir_all(deleted).map(|()| drop(tree))
        })
        .await
    }

    /// Deletes what a crash has left of trees that were being written or deleted.
    pub async fn sweep(&self) -> Result<(), Error> {
        let this = self.clone();
        blocking("clean up", &self.dir(), move |_| {
            for name in this.names()?.iter().filter(|name| name.starts_with('.')) {
                let creating = CREATING.lock();
                let unused = File::open(this.path(name)).ok().filter(|tree| tree.try_lock().is_ok());
                drop(creating);

                if unused.is_some() && this.path(name).exists() {
                    fs::remove_dir_all(this.path(name))?;
                }
            }
            Ok(())
        })
        .await
    }
}

/// Keeps readers away from a snapshot, or fails if it has one. `None` if it does not exist.
pub(crate) fn lock_for_deletion(path: &Path) -> Result<Option<Root>, Error> {
    let tree = match Root::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(Error::host("open", path))?,
    };

    if let Err(TryLockError::WouldBlock) = tree.file().try_lock() {
        return Err(Error::Interrupted(
            "that snapshot is being read; try again when that is done".to_owned(),
        ));
    }
    Ok(Some(tree))
}

fn unique_name(prefix: &str) -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("{prefix}-{}-{}", agent_base::now_ms(), NEXT.fetch_add(1, Ordering::Relaxed))
}

/// A tree that is being written. Unless it is committed, it is deleted again.
#[derive(Debug)]
pub(crate) struct Partial {
    path: PathBuf,
    lock: Option<File>,
}

impl Partial {
    fn create(trees: &Trees) -> io::Result<Self> {
        let path = trees.dir().join(unique_name(".partial"));
        let mut builder = fs::DirBuilder::new();
        builder.mode(0o700);
        // Its volume may have been removed meanwhile, so nothing above is created.
        if let Err(error) = builder.create(trees.dir())
            && error.kind() != io::ErrorKind::AlreadyExists
        {
            return Err(error);
        }

        let creating = CREATING.lock();
        builder.create(&path)?;
        let lock = File::open(&path)?;
        lock.lock()?;
        drop(creating);

        let partial = Self { path, lock: Some(lock) };
        builder.create(partial.data())?;
        Ok(partial)
    }

    fn data(&self) -> PathBuf {
        self.path.join("data")
    }

    async fn commit(mut self, path: &Path) -> Result<(), Error> {
        tool::sync(&self.path).await?;
        fs::rename(self.data(), path).map_err(Error::host("create", path))?;

        if fs::remove_dir(&self.path).is_ok() {
            self.lock = None;
        }
        tool::sync_file(path).await
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        let Some(lock) = self.lock.take() else { return };
        let path = std::mem::take(&mut self.path);
        // After a failure, a sweep deletes it.
        let _ = std::thread::Builder::new().spawn(move || fs::remove_dir_all(path).map(|()| drop(lock)));
    }
}

/// A snapshot that has yet to catch up with the live data.
#[derive(Debug)]
pub struct Draft {
    source: Root,
    replica: Replica,
    partial: Partial,
}

impl Draft {
    /// Whether a [`crate::instant::View`] can show it.
    pub fn can_be_shown(&self) -> bool {
        self.replica.listing.has_unique_inodes()
    }

    /// Catches up while the writers run, so that less is left for [`Draft::capture`].
    pub async fn refresh(mut self) -> Result<Self, Error> {
        blocking("take the snapshot", &self.partial.data(), move |_| {
            self.replica.update(&self.source, false)?;
            Ok(self)
        })
        .await
    }

    /// Catches up. Nothing may write to the live data meanwhile.
    pub async fn capture(mut self) -> Result<Captured, Error> {
        blocking("take the snapshot", &self.partial.data(), move |_| {
            self.replica.update(&self.source, true)?;
            Ok(Captured { replica: self.replica, partial: self.partial })
        })
        .await
    }
}

/// The live data at one instant. It is deleted again unless it is committed.
#[derive(Debug)]
pub struct Captured {
    pub(crate) replica: Replica,
    pub(crate) partial: Partial,
}

impl Captured {
    /// The directory in which it is `data`.
    pub fn parent(&self) -> &Path {
        &self.partial.path
    }

    /// Moves it to `path`, on the same file system, durably.
    pub async fn commit(self, path: &Path) -> Result<(), Error> {
        self.partial.commit(path).await
    }
}
