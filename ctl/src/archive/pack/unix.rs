//! What only files of Unix have: several names, holes, device numbers and extended attributes.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{Dev, getxattr, listxattr, major, minor};

/// Device and inode of a file with several links.
pub(super) fn shared_inode(metadata: &Metadata) -> Option<(u64, u64)> {
    (metadata.nlink() > 1).then(|| (metadata.dev(), metadata.ino()))
}

/// How many blocks of 512 bytes it takes on its disk.
pub(super) fn blocks(metadata: &Metadata) -> u64 {
    metadata.blocks()
}

/// The major and minor number of a device.
pub(super) fn device(metadata: &Metadata) -> (u32, u32) {
    let device = Dev::try_from(i128::from(metadata.rdev())).unwrap_or_default();
    (major(device), minor(device))
}

/// The user's own attributes of a file; one that cannot be read is as good as none.
pub(super) fn xattrs(path: &Path) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut names = vec![0; 65_536];
    let length = listxattr(path, &mut names).unwrap_or(0);
    let names = names.get(..length).unwrap_or_default();
    let mut found = Vec::new();
    for name in names.split(|byte| *byte == 0).filter_map(|name| std::str::from_utf8(name).ok()) {
        let is_kept =
            matches!(name, "security.capability" | "system.posix_acl_access" | "system.posix_acl_default")
                || name.starts_with("user.");
        if !is_kept {
            continue;
        }
        let mut value = vec![0; 65_536];
        if let Ok(length) = getxattr(path, name, &mut value) {
            value.truncate(length);
            found.push((name.as_bytes().to_vec(), value));
        }
    }
    found
}
