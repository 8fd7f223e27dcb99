//! How large a layer may be. Beyond these an archive is taken for a bomb.

use serde::{Deserialize, Serialize};

/// Limits of one layer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Limits {
    /// Entries in the archive.
    pub entries: u64,
    /// Bytes in all regular files together, without holes.
    pub total_bytes: u64,
    /// Length of a file, with its holes.
    pub file_bytes: u64,
    /// Bytes in a path, and in the target of a link.
    pub path_bytes: usize,
    /// Components in a path.
    pub depth: usize,
    /// Bytes in one extension header (PAX records, GNU long names).
    pub extension_bytes: u64,
    /// Bytes of directory paths that are remembered until the end, when directory times are set.
    pub remembered_bytes: usize,
    /// How many times its compressed size a layer may inflate to, beyond the first [`Limits::ratio_free_bytes`].
    pub ratio: u64,
    /// Inflated bytes to which [`Limits::ratio`] does not apply yet.
    pub ratio_free_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            entries: 1_000_000,
            total_bytes: 64 << 30,
            file_bytes: 16 << 40,
            path_bytes: 4096,
            depth: 256,
            extension_bytes: 1 << 20,
            remembered_bytes: 64 << 20,
            ratio: 500,
            ratio_free_bytes: 256 << 20,
        }
    }
}

impl Limits {
    /// Whether so many compressed bytes may have become so many. Zeros alone inflate to a thousand times their size with
    /// gzip, so half a gigabyte of nothing else passes, and any amount beside real files.
    pub(crate) fn may_inflate(&self, compressed: u64, inflated: u64) -> bool {
        inflated.saturating_sub(self.ratio_free_bytes) / compressed.max(1) <= self.ratio
    }
}
