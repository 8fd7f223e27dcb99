//! The snapshots of a volume, whatever stores them: taking, deleting and promoting them. An image is mounted for all of it.

#[cfg(test)]
mod tests;
mod transfer;

use std::fs;
use std::path::{Path, PathBuf};

use container_spec::mount::cluster::Filesystem;

pub use self::transfer::{Encoding, Sending};
use crate::image::Image;
use crate::reflink::{self, Reading, Trees};
use crate::{Error, tool};

/// The live data and the snapshots of one volume.
#[derive(Debug, Clone)]
pub struct Snapshots {
    /// The directory that holds `data` and `snapshots`.
    root: PathBuf,
    store: Store,
}

#[derive(Debug, Clone)]
enum Store {
    Btrfs(Image),
    Xfs(Image),
    Directory,
}

/// A snapshot that is ready to be taken.
#[derive(Debug)]
pub enum Draft {
    /// btrfs takes it at once, at this path.
    Subvolume(Image, PathBuf),
    Reflinks(Box<reflink::Draft>, PathBuf),
}

/// A snapshot that was taken, and counts once it is committed.
#[derive(Debug)]
pub enum Captured {
    Subvolume,
    Reflinks(Box<reflink::Captured>, PathBuf),
}

impl Draft {
    /// Whether it is of one instant also while its writers run.
    pub fn is_atomic(&self) -> bool {
        matches!(self, Self::Subvolume(..))
    }

    /// Takes the snapshot. Unless it is atomic, nothing may write to the volume meanwhile.
    pub async fn capture(self) -> Result<Captured, Error> {
        match self {
            Self::Subvolume(image, path) => image.snapshot_to(&path).await.map(|()| Captured::Subvolume),
            Self::Reflinks(draft, path) => Ok(Captured::Reflinks(Box::new(draft.capture().await?), path)),
        }
    }
}

impl Captured {
    /// Gives the snapshot its name, durably.
    pub async fn commit(self) -> Result<(), Error> {
        match self {
            Self::Subvolume => Ok(()),
            Self::Reflinks(captured, path) => captured.commit(&path).await,
        }
    }
}

impl Snapshots {
    pub fn of_image(image: &Image) -> Self {
        let store = match image.filesystem() {
            Filesystem::Btrfs => Store::Btrfs(image.clone()),
            Filesystem::Xfs => Store::Xfs(image.clone()),
        };
        Self { root: image.root(), store }
    }

    /// The snapshots of the plain directory `data` in `dir`.
    pub fn of_directory(dir: &Path) -> Self {
        Self { root: dir.to_owned(), store: Store::Directory }
    }

    /// Whether snapshots can be taken. A plain directory needs a host whose file system has reflinks.
    pub fn are_possible(&self) -> bool {
        self.image().is_some() || reflink::is_supported(&self.root)
    }

    /// Whether they are subvolumes of btrfs, and not trees of reflinks.
    pub fn are_subvolumes(&self) -> bool {
        matches!(self.store, Store::Btrfs(_))
    }

    fn image(&self) -> Option<&Image> {
        match &self.store {
            Store::Btrfs(image) | Store::Xfs(image) => Some(image),
            Store::Directory => None,
        }
    }

    pub fn trees(&self) -> Trees {
        Trees::at(&self.root)
    }

    /// Where a snapshot is.
    pub fn path(&self, name: &str) -> PathBuf {
        self.trees().path(name)
    }

    /// The names of the complete snapshots, sorted.
    pub async fn list(&self) -> Result<Vec<String>, Error> {
        match &self.store {
            Store::Btrfs(image) => image.subvolumes().await,
            _ => self.trees().list(),
        }
    }

    /// Keeps a tree of reflinks from being deleted while it is read.
    pub fn read(&self, name: &str) -> Result<Reading, Error> {
        self.trees().read(name)
    }

    /// Does all for the snapshot `name` that can be done while the volume's writers run.
    pub async fn draft(&self, name: &str) -> Result<Draft, Error> {
        let path = self.path(name);
        match &self.store {
            Store::Btrfs(image) => Ok(Draft::Subvolume(image.clone(), path)),
            _ => Ok(Draft::Reflinks(Box::new(self.draft_reflinks().await?), path)),
        }
    }

    /// As [`Snapshots::draft`], for a snapshot that gets no name. It is not for subvolumes.
    pub async fn draft_reflinks(&self) -> Result<reflink::Draft, Error> {
        let trees = self.trees();
        match trees.draft().await {
            Err(error) if error.is_full() => {
                self.use_reserve(error).await?;
                trees.draft().await
            }
            drafted => drafted,
        }
    }

    /// Lets a full image use its reserve. A directory has none, and returns the error.
    async fn use_reserve(&self, error: Error) -> Result<(), Error> {
        self.image().ok_or(error)?.use_reserve().await
    }

    /// Takes a snapshot of a volume that nothing writes to.
    pub async fn take(&self, name: &str) -> Result<(), Error> {
        self.draft(name).await?.capture().await?.commit().await
    }

    /// Takes a subvolume as the directory `data` in `parent`, which is a name beside the live data. It replaces an earlier one.
    pub async fn take_temporary(&self, parent: &str) -> Result<PathBuf, Error> {
        let Store::Btrfs(image) = &self.store else {
            return Err(Error::Refused("the volume is not on btrfs".to_owned()));
        };
        let parent = self.root.join(parent);

        image.create_dir(&parent).await?;
        image.delete_subvolumes(&[parent.join("data")]).await?;
        image.snapshot_to(&parent.join("data")).await.map(|()| parent)
    }

    /// Deletes what [`Snapshots::take_temporary`] has made, if that exists.
    pub async fn delete_temporary(&self, parent: &str) -> Result<(), Error> {
        let Store::Btrfs(image) = &self.store else { return Ok(()) };
        let parent = self.root.join(parent);

        image.delete_subvolumes(&[parent.join("data")]).await?;
        // It may not exist.
        let _ = fs::remove_dir(parent);
        Ok(())
    }

    /// Replaces the live data by a writable clone of a snapshot, durably.
    #[expect(clippy::disallowed_methods, reason = "it is itself disallowed")]
    pub async fn promote(&self, name: &str) -> Result<(), Error> {
        if !self.list().await?.iter().any(|known| known == name) {
            return Err(Error::Refused(format!("this node's copy has no complete snapshot {name}")));
        }
        self.delete_live().await?;

        if let Store::Btrfs(image) = &self.store {
            return image.create_live_from(name).await;
        }
        match self.trees().create_live_from(name).await {
            Err(error) if error.is_full() => {
                self.use_reserve(error).await?;
                self.trees().create_live_from(name).await
            }
            created => created,
        }
    }

    /// Deletes the live data, if there is any.
    pub async fn delete_live(&self) -> Result<(), Error> {
        match &self.store {
            Store::Btrfs(image) => image.delete_subvolumes(&[image.live()]).await,
            _ => self.trees().delete_live().await,
        }
    }

    /// Deletes those of these snapshots that exist.
    pub async fn delete(&self, names: &[String]) -> Result<(), Error> {
        match &self.store {
            Store::Btrfs(image) => image.delete_snapshots(names).await,
            _ => self.trees().delete(names).await,
        }
    }

    /// Deletes all snapshots but those to be kept, and all that are not complete.
    #[expect(clippy::disallowed_methods, reason = "it is itself disallowed")]
    pub async fn prune(&self, keep: impl Fn(&str) -> bool) -> Result<(), Error> {
        let complete = self.list().await?;
        let mut surplus = self.trees().list()?;

        if self.are_subvolumes() {
            surplus.retain(|name| !complete.contains(name) || !keep(name));
        } else {
            self.trees().sweep().await?;
            surplus.retain(|name| !keep(name));
        }
        self.delete(&surplus).await
    }

    /// Waits until the space of what was deleted is free again.
    pub async fn reclaim(&self) -> Result<(), Error> {
        match &self.store {
            Store::Btrfs(image) => image.reclaim().await,
            _ => tool::sync(&self.root).await,
        }
    }
}
