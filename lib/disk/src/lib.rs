//! Room on a disk: how much there is, and a reserve for programs that have to go on when there is none. Also durable writes.
//!
//! A full disk is emptied by commands, and these need room themselves: for a record, or an entry of a log. So agent and
//! controller keep some files of nothing, and remove one whenever they are about to write and find the disk full.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod durable;
mod room;

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::fs::{FallocateFlags, Mode, OFlags, fallocate, open};
use rustix::io::Errno;
use tracing::{debug, warn};

pub use self::durable::{remove_file, replace_file, replace_file_via};
pub use self::room::{Amount, Level, Room};

/// Size of one file of the reserve. Whoever filled the disk may take what is left of it a moment later.
const PIECE: u64 = 4 << 20;
/// With less room than this the disk counts as full. ext4 keeps 16 MiB or more for itself, and does not say so.
const LITTLE: u64 = 18 << 20;
/// The reserve is made when there is this many times as much room.
const PLENTY: u64 = 16;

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
        let whole = Amount { bytes: PIECE * u64::from(self.pieces), inodes: self.pieces.into() };
        let plenty = Amount { bytes: PLENTY * whole.bytes, inodes: PLENTY * whole.inodes };

        let has_no_inode = room.available().inodes == 0;
        if has_no_inode || room.last < LITTLE || room.free < LITTLE && refuses_writes(place) {
            self.release();
        } else if !self.is_whole.load(Ordering::Relaxed) && room.has(plenty) {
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
