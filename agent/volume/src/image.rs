//! A volume in a file system of its own, in a preallocated file on a loop device. That gives it a hard size and snapshots on any
//! host, and keeps it working when the host's disk is full. XFS commits about twice as fast as btrfs, whose snapshots need no freeze.
//!
//! ```text
//! image                  the file: the volume's size, and a reserve
//! mnt/data               the live data; a copy has none
//! mnt/snapshots/NAME     read-only subvolumes of btrfs, or trees of XFS: see [`crate::reflink`]
//! mnt/unsynced-NAME      marks a received subvolume that is not yet safe on the disk
//! ```

mod filesystem;
mod subvolumes;
#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

pub use container_spec::mount::cluster::Filesystem;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use rustix::fs::FallocateFlags;
use rustix::mount::{MountFlags, UnmountFlags};

pub use self::filesystem::{check_host, overhead};
use crate::tool::{self, BTRFS, LOSETUP};
use crate::{Driver, Error, Spec, large_file};

/// Left unused at the end of the file. A full file system can take no snapshot, and so could not move; it then grows into this.
pub const RESERVE: u64 = 64 << 20;
/// What an image leaves of its host's disk.
const MIN_FREE: u64 = 64 << 20;

/// The image of one volume.
#[derive(Debug, Clone)]
pub struct Image {
    dir: PathBuf,
}

impl Image {
    /// The one that is, or will be, in this directory.
    pub fn at(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    fn file(&self) -> PathBuf {
        self.dir.join("image")
    }

    /// Where its file system is mounted.
    pub fn root(&self) -> PathBuf {
        self.dir.join("mnt")
    }

    /// What containers mount.
    pub fn live(&self) -> PathBuf {
        self.root().join("data")
    }

    /// Its size in bytes; `None` if it does not exist.
    pub fn size(&self) -> Option<u64> {
        let length = fs::metadata(self.file()).ok()?.len();
        Some(length.saturating_sub(overhead(self.filesystem())))
    }

    /// What is in its file. One that does not exist counts as btrfs.
    pub fn filesystem(&self) -> Filesystem {
        filesystem::of_file(&self.file()).unwrap_or(Filesystem::Btrfs)
    }

    /// Bytes that cannot be written any more, snapshots included; `None` unless it is mounted.
    pub fn used(&self) -> Option<u64> {
        let space = rustix::fs::statvfs(self.root()).ok().filter(|_| self.is_mounted())?;
        Some(space.f_blocks.saturating_sub(space.f_bavail) * space.f_frsize)
    }

    /// Whether so little of it is free that a snapshot may not fit.
    pub fn is_nearly_full(&self) -> bool {
        rustix::fs::statvfs(self.root()).is_ok_and(|space| space.f_bavail * space.f_frsize < RESERVE / 2)
    }

    fn is_mounted(&self) -> bool {
        let device = |path: &Path| fs::symlink_metadata(path).ok().map(|found| found.dev());
        device(&self.root()).is_some_and(|mounted| Some(mounted) != device(&self.dir))
    }

    /// Creates the file system unless it exists, and mounts it. It has no live data yet.
    ///
    /// # Errors
    /// When a program is missing, or the disk has no room; no file is left then.
    pub async fn format(&self, filesystem: Filesystem, size: u64) -> Result<(), Error> {
        if self.size().is_none() {
            check_host(filesystem)?;
            fs::create_dir_all(&self.dir).map_err(Error::host("create", &self.dir))?;
            let partial = self.dir.join("image.partial");
            let formatted = format(filesystem, &partial, size).await;
            if formatted.is_err() {
                // Its space is worth more than a second error.
                let _ = fs::remove_file(&partial);
            }
            formatted?;
            fs::rename(&partial, self.file()).map_err(Error::host("rename", &partial))?;
            tool::on_file("sync", &self.dir, File::sync_all).await?;
        }
        self.mount().await
    }

    /// Creates the live data, empty, unless it exists.
    pub async fn create_live(&self) -> Result<(), Error> {
        if !self.live().exists() {
            if self.filesystem() == Filesystem::Btrfs {
                BTRFS.command()?.args(["subvolume", "create"]).arg(self.live()).output().await?;
            } else {
                fs::create_dir(self.live()).map_err(Error::host("create", &self.live()))?;
            }
            let mode = fs::Permissions::from_mode(0o755);
            fs::set_permissions(self.live(), mode).map_err(Error::host("create", &self.live()))?;
        }
        tool::sync(&self.root()).await
    }

    /// Mounts the file system, unless it is mounted.
    pub async fn mount(&self) -> Result<(), Error> {
        let root = self.root();
        if !self.is_mounted() {
            fs::metadata(self.file()).map_err(Error::host("open", &self.file()))?;
            fs::create_dir_all(&root).map_err(Error::host("create", &root))?;
            // Two loop devices of one file would corrupt it; one may be left in another mount namespace.
            let attach = LOSETUP.command()?.args(["--find", "--show", "--nooverlap", "--direct-io=on"]);
            let device = PathBuf::from(attach.arg(self.file()).output().await?.trim());
            let target = root.clone();
            let source = device.clone();
            let kind = self.filesystem();
            let mounted = tool::on_file("mount the image on", &device, move |_| {
                // A discard would punch holes into the file, and `fstrim` runs weekly on most hosts.
                let queue = Path::new("/sys/class/block").join(source.file_name().unwrap_or_default());
                fs::write(queue.join("queue/discard_max_bytes"), "0")?;
                let options = filesystem::mount_options(kind);
                Ok(rustix::mount::mount(&source, &target, kind.name(), MountFlags::NOATIME, options)?)
            });
            let mounted = mounted.await;
            // While it is in use this only marks it, to be detached with its last mount.
            let detached = LOSETUP.command()?.arg("--detach").arg(&device).output().await;
            mounted.and(detached)?;
        }
        fs::create_dir_all(self.snapshots_dir()).map_err(Error::host("create", &self.snapshots_dir()))
    }

    /// Unmounts it, if it is mounted.
    pub async fn unmount(&self) -> Result<(), Error> {
        if !self.is_mounted() {
            return Ok(());
        }
        let root = self.root();
        let unmount = move |_: &File| Ok(rustix::mount::unmount(&root, UnmountFlags::DETACH)?);
        tool::on_file("unmount the image in", &self.dir, unmount).await
    }

    /// Unmounts and deletes it, if it exists.
    pub async fn delete(&self) -> Result<(), Error> {
        self.unmount().await?;
        if self.size().is_none() {
            return Ok(());
        }
        self.detach_stale_devices().await?;
        if self.device().await?.is_none() {
            return large_file::delete(&self.file()).await;
        }
        // Somebody still uses its file system, so it must stay whole until they are done.
        tokio::fs::remove_file(self.file()).await.map_err(Error::host("delete", &self.file()))
    }

    /// The loop device that it is attached to.
    async fn device(&self) -> Result<Option<String>, Error> {
        let list = LOSETUP.command()?.args(["--noheadings", "--output", "NAME", "--associated"]);
        Ok(list.arg(self.file()).output().await?.split_whitespace().next().map(str::to_owned))
    }

    /// An interrupted [`Image::mount`] leaves a loop device that outlasts its mounts, and would keep the file's space.
    async fn detach_stale_devices(&self) -> Result<(), Error> {
        let list = LOSETUP.command()?.args(["--noheadings", "--raw", "--output", "NAME,AUTOCLEAR"]);
        let devices = list.arg("--associated").arg(self.file()).output().await?;
        for device in devices.lines().filter_map(|line| line.strip_suffix(" 0")) {
            LOSETUP.command()?.args(["--detach", device]).output().await?;
        }
        Ok(())
    }

    /// Makes the mounted image as large as `size`, while it is in use. It never shrinks.
    ///
    /// # Errors
    /// When the disk has no room; it is as it was then.
    pub async fn grow(&self, size: u64) -> Result<(), Error> {
        let kind = self.filesystem();
        // By its file system, not its file: an earlier call may have been cut off.
        if filesystem::has_size(kind, &self.root(), size).await? {
            return Ok(());
        }

        let before = self.size().unwrap_or_default();
        if let Err(error) = allocate(kind, &self.file(), size.max(before)).await {
            // ext4 keeps what it could allocate.
            let _ = File::options()
                .write(true)
                .open(self.file())
                .and_then(|file| file.set_len(before + overhead(kind)));
            return Err(error);
        }
        let device = self.device().await?;
        LOSETUP.command()?.arg("--set-capacity").args(device).output().await?;
        filesystem::grow(kind, &self.root(), Some(size)).await
    }

    /// Creates a directory beside the live data unless it exists, also when the volume is full.
    pub async fn create_dir(&self, path: &Path) -> Result<(), Error> {
        let create = || fs::create_dir_all(path).map_err(Error::host("create", path));
        match create() {
            Err(error) if error.is_full() => {
                self.use_reserve().await?;
                create()
            }
            outcome => outcome,
        }
    }

    /// Lets a full file system use its reserve.
    pub async fn use_reserve(&self) -> Result<(), Error> {
        tracing::warn!(image = %self.file().display(), "a volume is full, and uses its reserve");
        filesystem::grow(self.filesystem(), &self.root(), None).await
    }
}

async fn allocate(filesystem: Filesystem, path: &Path, size: u64) -> Result<(), Error> {
    let length = size + overhead(filesystem);
    let no_room =
        || Error::Refused(format!("the node's disk has no room for a volume of {} MiB", size >> 20));
    // A call that fails fills the disk first, and every other volume on it would notice.
    let dir = path.parent().unwrap_or(path);
    let room = disk::Room::on(dir).map_err(Error::host("examine", dir))?;
    let has = fs::metadata(path).map_or(0, |found| found.blocks() * 512);
    if !room.has(disk::Amount::bytes((length + MIN_FREE).saturating_sub(has))) {
        return Err(no_room());
    }
    let opened = File::options().create(true).truncate(false).write(true).mode(0o600).open(path);
    let file = opened.map_err(Error::host("create", path))?;
    let allocated = tool::on_file("allocate", path, move |_| {
        rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, length)?;
        file.sync_all()
    });
    allocated.await.map_err(|error| if error.is_full() { no_room() } else { error })
}

async fn format(filesystem: Filesystem, path: &Path, size: u64) -> Result<(), Error> {
    // What an interrupted call has left.
    let _ = fs::remove_file(path);

    allocate(filesystem, path, size).await?;
    filesystem::make(filesystem, path, size).await?;
    // Some versions of mkfs zero parts of the file by punching holes.
    allocate(filesystem, path, size).await
}

/// The driver of volumes that are images of this size.
#[derive(Debug, Clone, Copy, Default)]
pub struct ImageDriver {
    /// Of those that it creates.
    pub size: u64,
    pub filesystem: Filesystem,
}

impl Driver for ImageDriver {
    type Error = Error;

    fn create<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<(), Error>> {
        let image = Image::at(&volume.dir);
        async move {
            image.format(self.filesystem, self.size).await?;
            image.create_live().await
        }
        .boxed()
    }

    fn mount<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<PathBuf, Error>> {
        let image = Image::at(&volume.dir);
        async move { image.mount().await.map(|()| image.live()) }.boxed()
    }

    fn unmount<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<(), Error>> {
        async move { Image::at(&volume.dir).unmount().await }.boxed()
    }

    #[expect(clippy::disallowed_methods, reason = "`Driver::remove` is itself disallowed")]
    fn remove<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<(), Error>> {
        async move { Image::at(&volume.dir).delete().await }.boxed()
    }
}
