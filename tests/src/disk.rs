//! A small file system in a file, for tests that copy it, or fill it.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::programs;
use crate::trace::{Counted, Seen, Trace};

/// ext4 or XFS, mounted until it is dropped.
#[derive(Debug)]
pub struct Disk {
    at: PathBuf,
}

impl Disk {
    /// Makes one of so many megabytes in the file `image`, and mounts it at `at`.
    ///
    /// # Panics
    /// When there is no room for it, or no right to mount.
    pub fn make(image: &Path, at: &Path, megabytes: u64) -> Self {
        programs::need("mkfs.ext4", "e2fsprogs");
        let file = File::create(image).expect("the test's directory is writable");
        file.set_len(megabytes << 20).expect("there is room");
        programs::succeed(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(image));
        Self::mount(image, at)
    }

    /// As [`Disk::make`], with XFS, which has reflinks.
    ///
    /// # Panics
    /// As [`Disk::make`].
    pub fn make_xfs(image: &Path, at: &Path, megabytes: u64) -> Self {
        programs::need("mkfs.xfs", "xfsprogs");
        let file = File::create(image).expect("the test's directory is writable");
        file.set_len(megabytes << 20).expect("there is room");
        programs::succeed(Command::new("mkfs.xfs").args(["-q", "-m", "reflink=1"]).arg(image));
        Self::mount(image, at)
    }

    /// Mounts one that is there.
    ///
    /// # Panics
    /// Without the right to.
    pub fn mount(image: &Path, at: &Path) -> Self {
        fs::create_dir_all(at).expect("the test's directory is writable");
        programs::succeed(Command::new("mount").args(["-o", "loop"]).arg(image).arg(at));
        Self { at: at.to_owned() }
    }

    fn filler(&self) -> PathBuf {
        self.at.join("filler")
    }

    /// Fills it, but for so many bytes.
    ///
    /// # Panics
    /// When it cannot be filled.
    pub fn fill(&self, but: u64) {
        fill(&self.filler(), but);
    }

    /// Fills or empties it until `df` says that so many bytes are available. Unlike [`Disk::fill`], it is never fuller
    /// in between.
    ///
    /// # Panics
    /// When it cannot have that much room.
    pub fn leave(&self, bytes: u64) {
        let file = File::options().create(true).truncate(false).write(true).open(self.filler());
        let file = file.expect("it can be written to");
        rustix::fs::syncfs(&file).expect("it is mounted");

        let available = statvfs(&self.at).map_or(0, |disk| disk.f_bavail * disk.f_frsize);
        let length = file.metadata().expect("it is open").len();
        let wanted = (length + available).checked_sub(bytes).expect("the disk is large enough");
        if wanted > length {
            fallocate(&file, FallocateFlags::empty(), 0, wanted).expect("there is room");
        } else {
            file.set_len(wanted).expect("it gets shorter");
        }
        rustix::fs::syncfs(&file).expect("it is mounted");
    }

    /// Traces a process, and fills the disk before the `at`-th write that it or its children make to it.
    ///
    /// # Panics
    /// When the process cannot be traced.
    pub fn fill_before_write(&self, process: u32, at: usize) -> Trace {
        let device = fs::metadata(&self.at).expect("it is mounted").dev();
        let filler = self.filler();
        Trace::start(process, Counted::Writes(device), Some(at), move || fill(&filler, 0))
    }

    /// Gives the room back.
    ///
    /// # Panics
    /// When it was not filled.
    pub fn free(&self) {
        fs::remove_file(self.filler()).expect("it was filled");
    }
}

fn fill(filler: &Path, but: u64) {
    let mut file = File::create(filler).expect("it can be written to");
    let free = statvfs(filler).map_or(0, |disk| disk.f_bfree * disk.f_frsize);
    // ext4 holds back some of that, on new kernels the more the larger it is.
    let most = free.saturating_sub((24 << 20) + free / 200);
    if most > 0 {
        fallocate(&file, FallocateFlags::empty(), 0, most).expect("there is room");
    }
    let mut length = most;
    std::io::Seek::seek(&mut file, std::io::SeekFrom::Start(most)).expect("a file");
    while let Ok(count) = file.write(&[1; 4096]) {
        length += u64::try_from(count).unwrap_or(0);
    }
    file.set_len(length.saturating_sub(but)).expect("it gets shorter");
}

/// Calls `attempt` with the number of a write, from the first one on, until the work is done before that write. It takes every
/// eleventh write, or with `ROADSTEAD_SWEEP=1` every one.
///
/// # Panics
/// When the work writes nothing.
pub fn sweep(what: &str, mut attempt: impl FnMut(usize) -> Seen) {
    let stride = std::env::var("ROADSTEAD_SWEEP").ok().and_then(|stride| stride.parse().ok()).unwrap_or(11);
    let is_reached = |at: &usize| attempt(*at).stopped_before.is_some();
    let count = (1..).step_by(stride).take_while(is_reached).count();
    assert!(count > 0, "{what} wrote nothing");
    eprintln!("{what}: the disk was filled at {count} writes");
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg(&self.at).output();
    }
}
