//! How much room a file system has, and the levels at which a node reacts to having little.
//!
//! Bytes and inodes count alike: a disk without inodes takes no new file, however many bytes are free.

use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use rustix::fs::{StatVfs, fstatvfs, statvfs};

/// What ext4 gives a disk by default. It turns a level's most bytes into its most inodes.
const BYTES_PER_INODE: u64 = 16 << 10;

/// An amount of room on a disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Amount {
    /// Allocated bytes.
    pub bytes: u64,
    /// Files, directories and links.
    pub inodes: u64,
}

impl Amount {
    /// More than any disk has.
    pub const MAX: Self = Self { bytes: u64::MAX, inodes: u64::MAX };

    /// So many bytes, and no inodes.
    #[must_use]
    pub fn bytes(bytes: u64) -> Self {
        Self { bytes, inodes: 0 }
    }

    /// Both amounts together.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_add(other.bytes),
            inodes: self.inodes.saturating_add(other.inodes),
        }
    }

    /// What is left without `other`, or zero.
    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_sub(other.bytes),
            inodes: self.inodes.saturating_sub(other.inodes),
        }
    }
}

/// The levels that free space passes as a disk fills, in that order. Each is a part of the disk, with a cap for large disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Level {
    /// Below 15 % and 20 GiB, `ctl status` warns.
    Filling,
    /// Below 5 % and 5 GiB, caches and unused images are deleted.
    Short,
    /// Restores, copies, pulls and builds leave 3 % or 2 GiB while there is a trash, so that they never push it out.
    AboveTrash,
    /// Below 2 % and 1 GiB, the trash is deleted, and the node gets no more tasks.
    Full,
    /// Restores, copies, pulls and builds always leave 1 % or 256 MiB to running services.
    Last,
}

impl Level {
    fn percent(self) -> u64 {
        match self {
            Self::Filling => 15,
            Self::Short => 5,
            Self::AboveTrash => 3,
            Self::Full => 2,
            Self::Last => 1,
        }
    }

    fn max_bytes(self) -> u64 {
        match self {
            Self::Filling => 20 << 30,
            Self::Short => 5 << 30,
            Self::AboveTrash => 2 << 30,
            Self::Full => 1 << 30,
            Self::Last => 256 << 20,
        }
    }
}

/// The size and free space of a file system.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Room {
    /// All its bytes, without those that only root may fill.
    pub total: u64,
    /// The bytes that everybody may still fill.
    pub free: u64,
    /// The bytes that root may still fill.
    pub last: u64,
    /// All its inodes; 0 if their number is not limited, as on btrfs.
    pub total_inodes: u64,
    /// The inodes that are not in use.
    pub free_inodes: u64,
}

impl Room {
    /// Of the file system that has `path`.
    ///
    /// # Errors
    /// As the kernel says.
    pub fn on(path: &Path) -> io::Result<Self> {
        Ok(Self::from_kernel(&statvfs(path)?))
    }

    /// Of the file system that has an open file.
    ///
    /// # Errors
    /// As the kernel says.
    pub fn of_file(file: impl AsFd) -> io::Result<Self> {
        Ok(Self::from_kernel(&fstatvfs(file)?))
    }

    fn from_kernel(found: &StatVfs) -> Self {
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        let free = bytes(found.f_bavail);
        let last = bytes(found.f_bfree);
        Self {
            total: bytes(found.f_blocks).saturating_sub(last.saturating_sub(free)),
            free,
            last,
            total_inodes: found.f_files,
            free_inodes: found.f_ffree,
        }
    }

    /// How full it is, in percent: the larger of what `df` and `df -i` say.
    #[must_use]
    pub fn percent_used(&self) -> u8 {
        percent_used(self.total, self.free).max(percent_used(self.total_inodes, self.free_inodes))
    }

    /// What is free. Inodes that are not limited count as endless.
    #[must_use]
    pub fn available(&self) -> Amount {
        let inodes = if self.total_inodes == 0 { u64::MAX } else { self.free_inodes };
        Amount { bytes: self.free, inodes }
    }

    /// Whether so much is free.
    #[must_use]
    pub fn has(&self, amount: Amount) -> bool {
        self.lacks(amount) == Amount::default()
    }

    /// How much more would have to be free for `amount`.
    #[must_use]
    pub fn lacks(&self, amount: Amount) -> Amount {
        amount.minus(self.available())
    }

    /// How much is free on this disk when it is exactly at a level.
    #[must_use]
    pub fn at(&self, level: Level) -> Amount {
        Amount {
            bytes: (self.total.saturating_mul(level.percent()) / 100).min(level.max_bytes()),
            inodes: (self.total_inodes.saturating_mul(level.percent()) / 100)
                .min(level.max_bytes() / BYTES_PER_INODE),
        }
    }

    /// Whether its free bytes or its free inodes are below a level.
    #[must_use]
    pub fn is_below(&self, level: Level) -> bool {
        !self.has(self.at(level))
    }
}

fn percent_used(total: u64, free: u64) -> u8 {
    let used = u128::from(total.saturating_sub(free)) * 100;
    u8::try_from(used.div_ceil(u128::from(total.max(1)))).unwrap_or(100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentages_are_those_of_df() {
        let room = |total, free| Room { total, free, ..Room::default() }.percent_used();
        assert_eq!([room(1000, 1000), room(1000, 995), room(1000, 100), room(1000, 0)], [0, 1, 90, 100]);
        assert_eq!(room(0, 0), 0);
    }

    #[test]
    fn a_disk_without_inodes_is_full_and_one_that_does_not_count_them_is_not() {
        let unlimited = Room { total: 1 << 30, free: 1 << 29, ..Room::default() };
        assert!(!unlimited.is_below(Level::Filling));
        assert!(unlimited.has(Amount { bytes: 1, inodes: 1 << 40 }));

        let exhausted = Room { total_inodes: 4000, free_inodes: 0, ..unlimited };
        assert_eq!(exhausted.percent_used(), 100);
        assert!(exhausted.is_below(Level::Last));
        assert_eq!(exhausted.lacks(exhausted.at(Level::Full)), Amount { bytes: 0, inodes: 80 });
    }

    #[test]
    fn the_levels_keep_their_order_on_disks_of_every_size() {
        for total in [100 << 20, 1 << 30, 60 << 30, 100 << 30, 16 << 40] {
            let room = Room { total, total_inodes: total / BYTES_PER_INODE, ..Room::default() };
            let levels = [Level::Filling, Level::Short, Level::AboveTrash, Level::Full, Level::Last];

            for pair in levels.map(|level| room.at(level)).windows(2) {
                assert!(
                    pair[0].bytes > pair[1].bytes && pair[0].inodes > pair[1].inodes,
                    "{total}: {pair:?}"
                );
            }
        }
    }
}
