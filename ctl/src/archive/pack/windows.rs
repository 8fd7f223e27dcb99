//! Files of Windows are packed as plain ones: without further names, holes, device numbers and extended attributes.

use std::fs::Metadata;
use std::path::Path;

pub(super) fn shared_inode(_: &Metadata) -> Option<(u64, u64)> {
    None
}

pub(super) fn blocks(metadata: &Metadata) -> u64 {
    metadata.len().div_ceil(512)
}

pub(super) fn device(_: &Metadata) -> (u32, u32) {
    (0, 0)
}

pub(super) fn xattrs(_: &Path) -> Vec<(Vec<u8>, Vec<u8>)> {
    Vec::new()
}
