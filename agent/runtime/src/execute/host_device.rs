//! Finds devices in the host's `/dev` by their numbers, for a rootless keeper.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::PathBuf;

use rustix::io::Errno;

use crate::plan::step::NewDevice;
use crate::rootfs::mount;

/// A detached mount of the host's node for each.
pub(super) fn mounts(devices: &[NewDevice]) -> io::Result<Vec<OwnedFd>> {
    let mut nodes = BTreeMap::new();
    let mut directories = vec![PathBuf::from("/dev")];
    let mut find = |device: &NewDevice| loop {
        let id = rustix::fs::makedev(device.number.major, device.number.minor);
        if let Some(path) = nodes.get(&(device.number.character, id)) {
            return mount::clone_path(PathBuf::as_path(path), false);
        }
        for entry in std::fs::read_dir(directories.pop().ok_or(Errno::NODEV)?).into_iter().flatten().flatten()
        {
            let Ok(found) = entry.metadata() else { continue };
            if found.is_dir() {
                directories.push(entry.path());
            } else if found.rdev() != 0 {
                nodes.insert((found.file_type().is_char_device(), found.rdev()), entry.path());
            }
        }
    };
    devices.iter().map(&mut find).collect()
}
