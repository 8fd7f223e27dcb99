//! Measures what work on volumes will need of the disk, and runs it so that it neither fills the disk nor pushes the trash
//! out.

use std::path::Path;
use std::sync::atomic::Ordering;

use agent_base::problems;
use agent_base::space::{NoRoom, Work};
use agent_engine::snapshot::size::{self, Usage};
use agent_engine::storage::image;
use agent_engine::storage::restic::{self, Repository};
use agent_engine::volume::{Origin, Stored};
use container_spec::mount::cluster::Filesystem;
use disk::{Amount, Level, Room};
use proto::v1::VolumeOrigin;

use super::{ClusterVolumes, Fault, conversion_source};

/// Why data is written to a volume.
#[derive(Debug, PartialEq, Eq)]
struct Purpose {
    what: String,
    fills_trash: bool,
}

impl Purpose {
    /// `name` is the volume that an entry of the trash is filled for, and `exists` says that this node has one now.
    fn of_staging(name: &str, origin: Origin, exists: bool) -> Self {
        let work = match origin {
            Origin::FetchedForImport => "import",
            Origin::CopiedForExport => "export",
            _ => "restore",
        };

        let fills_trash = exists && origin != Origin::CopiedForExport;
        let beside = if fills_trash { " beside its current data" } else { "" };
        Self { what: format!("the {work} of volume {name}{beside}"), fills_trash }
    }

    fn refusal(&self, no_room: Box<NoRoom>) -> Fault {
        if self.fills_trash { Fault::NoRoomForBoth(no_room) } else { Fault::NoRoom(no_room) }
    }
}

/// What lies below a directory; nothing if it cannot be read.
pub(crate) async fn usage(dir: &Path) -> Usage {
    let dir = dir.to_owned();
    let measured = tokio::task::spawn_blocking(move || size::usage(&dir)).await;
    measured.ok().and_then(Result::ok).unwrap_or_default()
}

/// What a copy of a directory needs.
pub(crate) async fn needs_of_copy(dir: &Path) -> Amount {
    let usage = usage(dir).await;
    Amount { bytes: usage.allocated_bytes, inodes: usage.inodes }
}

/// What the file of a volume has to grow by, from the size `has` to the size `wanted`.
pub(crate) fn needs_of_image(filesystem: Filesystem, has: Option<u64>, wanted: u64) -> Amount {
    match has {
        Some(has) => Amount::bytes(wanted.saturating_sub(has)),
        None => Amount::bytes(wanted.saturating_add(image::overhead(filesystem))),
    }
}

/// What a backup of this `length` needs if restic restores holes. restic does not tell how large they are, so they are
/// taken to be those of the `current` data. Without that, the bytes are unknown.
fn needs_with_holes(length: Amount, current: Option<Usage>) -> Amount {
    match current {
        Some(current) => length.minus(Amount::bytes(current.bytes.saturating_sub(current.allocated_bytes))),
        None => Amount { bytes: 0, ..length },
    }
}

impl ClusterVolumes {
    fn purpose(&self, target: &Stored) -> Purpose {
        let key = &target.config.name;
        match self.store().staging_of(key) {
            Some((name, _)) if conversion_source::is_conversion(target) => Purpose {
                what: format!("the conversion of volume {name} beside its current data"),
                fills_trash: true,
            },
            Some((name, origin)) => Purpose::of_staging(&name, origin, self.store().stored(&name).is_some()),
            None => Purpose { what: format!("volume {key}"), fills_trash: false },
        }
    }

    fn disk_work<'a>(&'a self, purpose: &'a Purpose, needs: Amount) -> Work<'a> {
        Work { what: &purpose.what, dir: self.store().root(), needs, fills_trash: purpose.fills_trash }
    }

    /// Runs work that writes to the node's disk for `target`, if that has room, and for as long as it has.
    pub(super) async fn write_to_disk<T>(
        &self,
        target: &Stored,
        needs: Amount,
        write: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, Fault> {
        let purpose = self.purpose(target);
        let outcome = self.0.engine.space().run(self.disk_work(&purpose, needs), Box::pin(write)).await;
        outcome.map_err(|no_room| purpose.refusal(no_room))?
    }

    /// Runs work that fills `target`. A volume with a size has its room already, so `needs` is awaited only for others.
    pub(super) async fn write_to_volume<T>(
        &self,
        target: &Stored,
        needs: impl Future<Output = Amount>,
        write: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, Fault> {
        let write = Box::pin(write);
        if target.image.size().is_some() {
            return write.await;
        }
        self.write_to_disk(target, Box::pin(needs).await, write).await
    }

    /// Fails unless a volume's file could grow by `needs` now. It deletes nothing, so plans can ask.
    pub(super) fn check_room_for_image(&self, name: &str, needs: Amount) -> Result<(), Fault> {
        if needs.bytes == 0 {
            return Ok(());
        }
        let purpose = Purpose { what: format!("volume {name}"), fills_trash: false };
        Ok(self.0.engine.space().check(self.disk_work(&purpose, needs))?)
    }

    /// The file system for a new image: the one that is wished for if this node has it, and otherwise the one that it has.
    pub(super) fn choose_filesystem(&self, size: u64, wish: Option<Filesystem>) -> Result<Filesystem, Fault> {
        let prefers_xfs = size >= Filesystem::MIN_XFS_SIZE && self.0.knows_reflinks.load(Ordering::Relaxed);
        let first = wish.unwrap_or(if prefers_xfs { Filesystem::Xfs } else { Filesystem::Btrfs });
        let Err(error) = image::check_host(first) else { return Ok(first) };

        let other = if first == Filesystem::Xfs { Filesystem::Btrfs } else { Filesystem::Xfs };
        if image::check_host(other).is_err() {
            return Err(error.into());
        }
        Ok(other)
    }

    /// Fails unless the data of a volume fits into this size.
    pub(super) async fn check_fits(&self, stored: &Stored, size: u64) -> Result<(), Fault> {
        let used = match stored.image.used() {
            Some(used) if stored.is_image => used,
            _ => self.directory(stored.data.clone()).bytes_changed_since(0).await?,
        };
        if used > size / 10 * 9 {
            let used = used.div_ceil(1 << 20);
            return Err(Fault::refused(format!("its {used} MiB of data do not fit into {} MiB", size >> 20)));
        }
        Ok(())
    }

    /// Gives a volume a file system of its own, unless it has one.
    pub(super) async fn format(
        &self,
        stored: &Stored,
        size: u64,
        wish: Option<Filesystem>,
    ) -> Result<(), Fault> {
        if stored.image.size().is_some() {
            return Ok(stored.image.mount().await?);
        }

        let filesystem = self.choose_filesystem(size, wish)?;
        self.admit_image(stored, filesystem, size).await?;
        Ok(stored.image.format(filesystem, size).await?)
    }

    /// Makes a volume's file system as large as `size`, unless it is.
    pub(super) async fn grow_image(&self, stored: &Stored, size: u64) -> Result<(), Fault> {
        if stored.image.size().is_some_and(|has| has < size) {
            self.admit_image(stored, stored.image.filesystem(), size).await?;
        }
        Ok(stored.image.grow(size).await?)
    }

    async fn admit_image(&self, stored: &Stored, filesystem: Filesystem, size: u64) -> Result<(), Fault> {
        let purpose = self.purpose(stored);
        let needs = needs_of_image(filesystem, stored.image.size(), size);
        let admitted = self.0.engine.space().admit(self.disk_work(&purpose, needs)).await;
        admitted.map_err(|no_room| purpose.refusal(no_room))
    }

    /// What a backup needs once it is restored; nothing if that cannot be learned, since the restore then says why.
    pub(super) async fn needs_of_backup(&self, repository: &Repository, origin: &VolumeOrigin) -> Amount {
        let length = repository.restored_size(&origin.snapshot).await.unwrap_or_default();
        if !restic::keeps_holes().await {
            return length;
        }

        let current = match self.store().stored(&origin.volume) {
            Some(stored) => Some(usage(&stored.data).await),
            None => None,
        };
        needs_with_holes(length, current)
    }

    /// What a directory of the size `whole` still needs, of which `target` may have a part.
    pub(super) async fn needs_of_transfer(&self, target: &Stored, whole: Amount) -> Amount {
        let purpose = self.purpose(target);
        // Walking the part takes time, and matters only if the whole does not fit.
        if self.0.engine.space().check(self.disk_work(&purpose, whole)).is_ok() {
            return whole;
        }
        whole.minus(needs_of_copy(&target.data).await)
    }

    /// Frees a short disk of its caches. A node calls it every few seconds.
    pub fn relieve_disk(&self) {
        self.0.engine.relieve_disk();
    }

    /// Tells `ctl status` if it is inodes that the disk lacks, since `df` and `ctl system df` do not show that.
    pub fn check_inodes(&self) {
        let dir = &self.0.engine.config().data_dir;
        let room = Room::on(dir).unwrap_or_default();
        if room.lacks(room.at(Level::Short)).inodes == 0 {
            return problems::clear("inodes");
        }
        let summary = format!(
            "its disk is running out of inodes, so it has too many files; look for them with `du --inodes -x {}`",
            dir.display()
        );
        problems::set("inodes", Some(summary));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_replaces_a_volume_of_this_node_needs_room_for_the_trash() {
        let restore = Purpose::of_staging("db", Origin::FetchedForRestore, true);
        assert_eq!(restore.what, "the restore of volume db beside its current data");
        assert!(restore.fills_trash);

        assert!(!Purpose::of_staging("db", Origin::FetchedForImport, false).fills_trash);
        assert!(!Purpose::of_staging("db", Origin::CopiedForExport, true).fills_trash);
    }

    #[test]
    fn a_new_image_needs_its_reserve_and_an_old_one_only_what_it_grows_by() {
        assert_eq!(needs_of_image(Filesystem::Btrfs, None, 1000).bytes, 1000 + image::RESERVE);
        assert_eq!(needs_of_image(Filesystem::Btrfs, Some(600), 1000).bytes, 400);
        assert_eq!(needs_of_image(Filesystem::Btrfs, Some(1000), 600).bytes, 0);
    }

    #[test]
    fn holes_do_not_get_a_restore_refused() {
        let length = Amount { bytes: 1000, inodes: 7 };
        let sparse = Usage { bytes: 990, allocated_bytes: 90, inodes: 7 };
        let dense = Usage { allocated_bytes: 4096, ..sparse };

        assert_eq!(needs_with_holes(length, Some(sparse)), Amount { bytes: 100, inodes: 7 });
        assert_eq!(needs_with_holes(length, Some(dense)), length);
        assert_eq!(needs_with_holes(length, None), Amount { bytes: 0, inodes: 7 });
    }
}
