//! Room on a disk: how much there is, and a reserve for programs that have to go on when there is none. Also durable writes.
//!
//! A full disk is emptied by commands, and these need room themselves: for a record, or an entry of a log. So agent and
//! controller keep some files of nothing, and remove one whenever they are about to write and find the disk full.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod durable;

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::fs::{FallocateFlags, Mode, OFlags, fallocate, open, statvfs};
use rustix::io::Errno;
use tracing::{debug, warn};

pub use self::durable::{replace_file, replace_file_via};

/// Size of one file of the reserve. Whoever filled the disk may take what is left of it a moment later.
const PIECE: u64 = 4 << 20;
/// With less room than this the disk counts as full. ext4 keeps 16 MiB or more for itself, and does not say so.
const LITTLE: u64 = 18 << 20;
/// The reserve is made when there is this many times as much room.
const PLENTY: u64 = 16;

/// Bytes of a file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Room {
    /// All of it, without what only root may fill.
    pub total: u64,
    /// What everybody may still fill.
    pub free: u64,
    /// What root may still fill.
    pub last: u64,
}

impl Room {
    /// Of the file system that has `path`.
    ///
    /// # Errors
    /// As the kernel says.
    pub fn on(path: &Path) -> io::Result<Self> {
        let found = statvfs(path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        let free = bytes(found.f_bavail);
        let last = bytes(found.f_bfree);
        Ok(Self { total: bytes(found.f_blocks).saturating_sub(last.saturating_sub(free)), free, last })
    }

    /// How much is taken, in percent, as `df` says it.
    #[must_use]
    pub fn percent_used(&self) -> u8 {
        let used = u128::from(self.total.saturating_sub(self.free)) * 100;
        u8::try_from(used.div_ceil(u128::from(self.total.max(1)))).unwrap_or(100)
    }
}

/// Files of nothing in a directory of their own.
#[derive(Debug)]
pub struct Reserve {
    dir: PathBuf,
    pieces: u8,
    is_whole: AtomicBool,
}

impl Reserve {
    /// A reserve of so many pieces of 4 MiB in `dir`. Makes it if there is plenty of room, and takes from it if there is none.
    #[must_use]
    pub fn open(dir: PathBuf, pieces: u8) -> Self {
        let reserve = Self { dir, pieces, is_whole: AtomicBool::new(false) };
        reserve.make_room();
        reserve
    }

    /// To be called before each write that has to succeed.
    pub fn make_room(&self) {
        let place =
            if self.dir.exists() { self.dir.as_path() } else { self.dir.parent().unwrap_or(&self.dir) };
        let Ok(room) = Room::on(place) else { return };
        if room.last < LITTLE || room.free < LITTLE && refuses_writes(place) {
            self.release();
        } else if !self.is_whole.load(Ordering::Relaxed)
            && room.free / PLENTY > PIECE * u64::from(self.pieces)
        {
            match self.fill() {
                Ok(()) => self.is_whole.store(true, Ordering::Relaxed),
                Err(error) => {
                    debug!(%error, dir = %self.dir.display(), "cannot reserve space for when the disk is full");
                }
            }
        }
    }

    fn release(&self) {
        self.is_whole.store(false, Ordering::Relaxed);
        let left =
            (0..self.pieces).map(|number| self.piece(number)).find(|piece| fs::remove_file(piece).is_ok());
        let dir = self.dir.display();
        match left {
            Some(_) => warn!(%dir, "the disk is full: released {} MiB of reserved space", PIECE >> 20),
            None => debug!(%dir, "the disk is full, and the reserved space is used up"),
        }
    }

    fn fill(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        for number in 0..self.pieces {
            let file = File::options().create(true).write(true).truncate(false).open(self.piece(number))?;
            fallocate(file, FallocateFlags::empty(), 0, PIECE)?;
        }
        Ok(())
    }

    fn piece(&self, number: u8) -> PathBuf {
        self.dir.join(number.to_string())
    }
}

/// Whether an allocation of 2 MiB in `dir` fails for lack of room. The figures do not tell: how much a file system holds back
/// depends on its size, on the kernel and on who writes.
#[must_use]
pub fn refuses_writes(dir: &Path) -> bool {
    let file = open(dir, OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC, Mode::WUSR);
    let allocated = file.and_then(|file| fallocate(file, FallocateFlags::empty(), 0, PIECE / 2));
    matches!(allocated, Err(Errno::NOSPC | Errno::DQUOT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentages_are_those_of_df() {
        let room = |total, free| Room { total, free, last: free }.percent_used();
        assert_eq!([room(1000, 1000), room(1000, 995), room(1000, 100), room(1000, 0)], [0, 1, 90, 100]);
        assert_eq!(room(0, 0), 0);
    }

    #[test]
    fn the_reserve_is_made_where_there_is_room_and_given_up_piece_by_piece() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = Reserve::open(dir.path().join("reserve"), 2);
        let count = || fs::read_dir(dir.path().join("reserve")).unwrap().count();
        assert_eq!(count(), 2);
        assert_eq!(fs::metadata(reserve.piece(0)).unwrap().len(), PIECE);
        reserve.release();
        assert_eq!(count(), 1);
        reserve.release();
        reserve.release();
        assert_eq!(count(), 0);
        reserve.make_room();
        assert_eq!(count(), 2, "it is made again when there is room again");
    }
}
