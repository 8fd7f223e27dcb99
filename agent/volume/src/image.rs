//! A volume in a btrfs of its own, in a preallocated file on a loop device. That gives it a hard size and snapshots on any
//! file system, and keeps it working when the host's disk is full.
//!
//! ```text
//! image                  the file: the volume's size, and a reserve
//! mnt/data               the live subvolume; a copy has none
//! mnt/snapshots/NAME     read-only subvolumes
//! mnt/unsynced-NAME      marks a received snapshot that is not yet safe on the disk
//! ```

mod snapshot;
#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use rustix::fs::FallocateFlags;
use rustix::mount::{MountFlags, UnmountFlags};

use crate::tool::{self, BTRFS, LOSETUP, MKFS, SETPRIV};
use crate::{Driver, Error, Spec, large_file};

/// Left unused at the end of the file. A full btrfs can take no snapshot, and so could not move; it then grows into this.
pub const RESERVE: u64 = 64 << 20;
/// What an image leaves of its host's disk.
const MIN_FREE: u64 = 64 << 20;
/// Below this size data and metadata share their space, so that neither runs out first.
const MIXED_BELOW: u64 = 2 << 30;
const MAX_MKFS_ATTEMPTS: u32 = 5;

/// The image of one volume.
#[derive(Debug, Clone)]
pub struct Image {
    dir: PathBuf,
}

/// Fails unless this host has all that images need.
pub fn check_host() -> Result<(), Error> {
    [BTRFS, MKFS, LOSETUP, SETPRIV].iter().try_for_each(|tool| tool.find().map(drop))?;
    let why = match rustix::fs::access("/dev/loop-control", rustix::fs::Access::WRITE_OK) {
        Err(rustix::io::Errno::NOENT) => "this node has no loop devices: run `modprobe loop`",
        Err(rustix::io::Errno::ACCESS) => "a volume with a size needs an agent that runs as root",
        _ if kernel_lacks_btrfs() => "this node's kernel has no btrfs, which a volume with a size needs",
        _ => return Ok(()),
    };
    Err(Error::Refused(why.to_owned()))
}

/// In a container the modules cannot be seen, and the kernel may still load one.
fn kernel_lacks_btrfs() -> bool {
    let lacks = |path: &str| fs::read_to_string(path).is_ok_and(|list| !list.contains("btrfs"));
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    lacks("/proc/filesystems") && lacks(&format!("/lib/modules/{}/modules.dep", release.trim()))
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
        fs::metadata(self.file()).ok().map(|found| found.len().saturating_sub(RESERVE))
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

    /// Creates the file system unless it exists, and mounts it. It has no live subvolume yet.
    ///
    /// # Errors
    /// When a program is missing, or the disk has no room; no file is left then.
    pub async fn format(&self, size: u64) -> Result<(), Error> {
        if self.size().is_none() {
            check_host()?;
            fs::create_dir_all(&self.dir).map_err(Error::host("create", &self.dir))?;
            let partial = self.dir.join("image.partial");
            let formatted = format(&partial, size).await;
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

    /// Creates the live subvolume, empty, unless it exists.
    pub async fn create_live(&self) -> Result<(), Error> {
        if !self.live().exists() {
            BTRFS.command()?.args(["subvolume", "create"]).arg(self.live()).output().await?;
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
            let mounted = tool::on_file("mount btrfs from", &device, move |_| {
                // A discard would punch holes into the file, and `fstrim` runs weekly on most hosts.
                let queue = Path::new("/sys/class/block").join(source.file_name().unwrap_or_default());
                fs::write(queue.join("queue/discard_max_bytes"), "0")?;
                Ok(rustix::mount::mount(&source, &target, "btrfs", MountFlags::NOATIME, c"nodiscard")?)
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
        let space = rustix::fs::statvfs(self.root()).map_err(Error::host("examine", &self.root()))?;
        // By its file system, not its file: an earlier call may have been cut off.
        if space.f_blocks * space.f_frsize >= size {
            return Ok(());
        }
        let before = self.size().unwrap_or_default();
        if let Err(error) = allocate(&self.file(), size.max(before)).await {
            // ext4 keeps what it could allocate.
            let _ =
                File::options().write(true).open(self.file()).and_then(|file| file.set_len(before + RESERVE));
            return Err(error);
        }
        let device = self.device().await?;
        LOSETUP.command()?.arg("--set-capacity").args(device).output().await?;
        self.resize(&size.to_string()).await
    }

    async fn resize(&self, size: &str) -> Result<(), Error> {
        BTRFS.command()?.args(["filesystem", "resize", size]).arg(self.root()).output().await.map(drop)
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
        self.resize("max").await
    }
}

async fn allocate(path: &Path, size: u64) -> Result<(), Error> {
    let no_room =
        || Error::Refused(format!("the node's disk has no room for a volume of {} MiB", size >> 20));
    // A call that fails fills the disk first, and every other volume on it would notice.
    let dir = path.parent().unwrap_or(path);
    let room = disk::Room::on(dir).map_err(Error::host("examine", dir))?;
    let has = fs::metadata(path).map_or(0, |found| found.blocks() * 512);
    if !room.has(disk::Amount::bytes((size + RESERVE + MIN_FREE).saturating_sub(has))) {
        return Err(no_room());
    }
    let opened = File::options().create(true).truncate(false).write(true).mode(0o600).open(path);
    let file = opened.map_err(Error::host("create", path))?;
    let allocated = tool::on_file("allocate", path, move |_| {
        rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, size + RESERVE)?;
        file.sync_all()
    });
    allocated.await.map_err(|error| if error.is_full() { no_room() } else { error })
}

async fn format(path: &Path, size: u64) -> Result<(), Error> {
    // What an interrupted call has left.
    let _ = fs::remove_file(path);
    allocate(path, size).await?;
    let mut attempts = 1;
    while let Err(error) = mkfs(path, size).await {
        // It looks at every mounted loop device of the host, and fails if one is detached meanwhile.
        let is_race =
            matches!(&error, Error::Tool { said, .. } if said.contains("cannot check mount status"));
        if !is_race || attempts == MAX_MKFS_ATTEMPTS {
            return Err(error);
        }
        attempts += 1;
    }
    tool::on_file("sync", path, File::sync_all).await
}

async fn mkfs(path: &Path, size: u64) -> Result<(), Error> {
    let mkfs = MKFS.command()?.args(["--quiet", "--nodiscard", "--metadata", "single", "--data", "single"]);
    let mkfs = mkfs.args((size < MIXED_BELOW).then_some("--mixed")).arg("--byte-count").arg(size.to_string());
    mkfs.arg(path).output().await.map(drop)
}

/// The driver of volumes that are images of this size.
#[derive(Debug, Clone, Copy, Default)]
pub struct ImageDriver {
    /// Of those that it creates.
    pub size: u64,
}

impl Driver for ImageDriver {
    type Error = Error;

    fn create<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<(), Error>> {
        let image = Image::at(&volume.dir);
        async move {
            image.format(self.size).await?;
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
