//! The two file systems of images: what each needs of a host, and how it is made, mounted and grown.

use std::ffi::CStr;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use container_spec::mount::cluster::Filesystem;

use super::RESERVE;
use crate::Error;
use crate::tool::{BTRFS, LOSETUP, MKFS_BTRFS, MKFS_XFS, SETPRIV, XFS_GROWFS};

/// The smallest log that XFS allows. It comes on top of a volume's size.
const XFS_LOG_BYTES: u64 = 64 << 20;
/// Above this size XFS chooses a larger log.
const XFS_LARGE: u64 = 128 << 30;
const XFS_BLOCK_BYTES: u64 = 4096;
/// Below this size btrfs lets data and metadata share their space, so that neither runs out first.
const MIXED_BELOW: u64 = 2 << 30;
const MAX_MKFS_ATTEMPTS: u32 = 5;

/// Fails unless this host has all that images with this file system need.
pub fn check_host(filesystem: Filesystem) -> Result<(), Error> {
    let programs = match filesystem {
        Filesystem::Xfs => [MKFS_XFS, XFS_GROWFS],
        Filesystem::Btrfs => [BTRFS, MKFS_BTRFS],
    };
    for program in programs.into_iter().chain([LOSETUP, SETPRIV]) {
        program.find()?;
    }

    let why = match rustix::fs::access("/dev/loop-control", rustix::fs::Access::WRITE_OK) {
        Err(rustix::io::Errno::NOENT) => "this node has no loop devices: run `modprobe loop`",
        Err(rustix::io::Errno::ACCESS) => "a volume with a size needs an agent that runs as root",
        _ if kernel_lacks(filesystem) => &format!("this node's kernel has no {filesystem}"),
        _ => return Ok(()),
    };
    Err(Error::Refused(why.to_owned()))
}

/// In a container the modules cannot be seen, and the kernel may still load one.
fn kernel_lacks(filesystem: Filesystem) -> bool {
    let lacks = |path: &str| fs::read_to_string(path).is_ok_and(|list| !list.contains(filesystem.name()));
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    lacks("/proc/filesystems") && lacks(&format!("/lib/modules/{}/modules.dep", release.trim()))
}

/// The file system in an image file; `None` if that cannot be read.
pub(super) fn of_file(path: &Path) -> Option<Filesystem> {
    let mut magic = [0; 4];
    File::open(path).ok()?.read_exact_at(&mut magic, 0).ok()?;
    Some(if &magic == b"XFSB" { Filesystem::Xfs } else { Filesystem::Btrfs })
}

/// By how much the file of an image is larger than its volume.
pub fn overhead(filesystem: Filesystem) -> u64 {
    match filesystem {
        Filesystem::Xfs => XFS_LOG_BYTES + RESERVE,
        Filesystem::Btrfs => RESERVE,
    }
}

pub(super) fn mount_options(filesystem: Filesystem) -> &'static CStr {
    match filesystem {
        // The image of a cloned disk has the UUID of the original.
        Filesystem::Xfs => c"nouuid",
        Filesystem::Btrfs => c"nodiscard",
    }
}

/// Makes a file system for a volume of this size in a file.
pub(super) async fn make(filesystem: Filesystem, path: &Path, size: u64) -> Result<(), Error> {
    match filesystem {
        Filesystem::Xfs => make_xfs(path, size).await,
        Filesystem::Btrfs => make_btrfs(path, size).await,
    }
}

async fn make_xfs(path: &Path, size: u64) -> Result<(), Error> {
    let run = async |features: &[&str]| {
        let mut mkfs = MKFS_XFS.command()?.args(["-q", "-K", "-m", "reflink=1", "-s", "size=4096"]);
        if size <= XFS_LARGE {
            mkfs = mkfs.arg("-l").arg(format!("size={XFS_LOG_BYTES}"));
        }
        let blocks = format!("size={}b", (size + XFS_LOG_BYTES) / XFS_BLOCK_BYTES);
        mkfs.args(["-b", "size=4096", "-d", &blocks]).args(features).arg(path).output().await.map(drop)
    };

    // The chart's image may bring a newer mkfs than the host's kernel. Each version knows only some of these switches.
    let mut outcome = Ok(());
    for features in [&["-i", "nrext64=0,exchange=0", "-n", "parent=0"][..], &["-i", "nrext64=0"], &[]] {
        outcome = run(features).await;
        if !matches!(&outcome, Err(error @ Error::Tool { .. }) if !error.is_full()) {
            break;
        }
    }
    outcome
}

async fn make_btrfs(path: &Path, size: u64) -> Result<(), Error> {
    let mut attempts = 1;
    loop {
        let mkfs = MKFS_BTRFS.command()?.args([
            "--quiet",
            "--nodiscard",
            "--metadata",
            "single",
            "--data",
            "single",
        ]);
        let mkfs =
            mkfs.args((size < MIXED_BELOW).then_some("--mixed")).arg("--byte-count").arg(size.to_string());

        match mkfs.arg(path).output().await {
            // It looks at every mounted loop device of the host, and fails if one is detached meanwhile.
            Err(Error::Tool { said, .. })
                if said.contains("cannot check mount status") && attempts < MAX_MKFS_ATTEMPTS =>
            {
                attempts += 1;
            }
            outcome => return outcome.map(drop),
        }
    }
}

/// Whether a mounted file system is as large as a volume of this size needs.
pub(super) async fn has_size(filesystem: Filesystem, root: &Path, size: u64) -> Result<bool, Error> {
    let space = rustix::fs::statvfs(root).map_err(Error::host("examine", root))?;
    if space.f_blocks * space.f_frsize >= size {
        return Ok(true);
    }
    if filesystem == Filesystem::Btrfs {
        return Ok(false);
    }

    // The kernel's figure leaves out a larger log, and whatever else XFS keeps for itself.
    let geometry = XFS_GROWFS.command()?.arg("-n").arg(root).output().await?;
    Ok(data_blocks(&geometry).is_some_and(|blocks| blocks * XFS_BLOCK_BYTES >= size + XFS_LOG_BYTES))
}

fn data_blocks(geometry: &str) -> Option<u64> {
    let line = geometry.lines().find(|line| line.starts_with("data "))?;
    line.split_once(" blocks=")?.1.split(',').next()?.parse().ok()
}

/// Grows a mounted file system for a volume of this size; without one, to the end of its device.
pub(super) async fn grow(filesystem: Filesystem, root: &Path, size: Option<u64>) -> Result<(), Error> {
    let command = match (filesystem, size) {
        (Filesystem::Xfs, Some(size)) => {
            XFS_GROWFS.command()?.arg("-D").arg(((size + XFS_LOG_BYTES) / XFS_BLOCK_BYTES).to_string())
        }
        (Filesystem::Xfs, None) => XFS_GROWFS.command()?.arg("-d"),
        (Filesystem::Btrfs, _) => {
            let size = size.map_or("max".to_owned(), |size| size.to_string());
            BTRFS.command()?.args(["filesystem", "resize", &size])
        }
    };

    match command.arg(root).output().await {
        // An XFS that uses its reserve already.
        Err(Error::Tool { said, .. }) if said.contains("unchanged") => Ok(()),
        outcome => outcome.map(drop),
    }
}
