//! A small file system in a file, for tests that copy it, or fill it.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::programs;

/// ext4, mounted until it is dropped.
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
        let mut file = File::create(self.filler()).expect("it can be written to");
        let free = statvfs(&self.at).map_or(0, |disk| disk.f_bfree * disk.f_frsize);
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

    /// Gives the room back.
    ///
    /// # Panics
    /// When it was not filled.
    pub fn free(&self) {
        fs::remove_file(self.filler()).expect("it was filled");
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg(&self.at).output();
    }
}
