//! What the agent tells the process that unpacks a layer, and what that answers: JSON, one document each way.

use serde::{Deserialize, Serialize};

use super::{Limits, Unpacked};
use crate::content::Digest;
use crate::manifest::Compression;

/// Most bytes of an answer: messages are short, and paths of marked directories are limited.
pub(super) const MAX_ANSWER: u64 = 16 << 20;

/// One layer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) compression: Compression,
    /// Name of the algorithm of its diff id; `None` if the sender computes that itself.
    pub(crate) algorithm: Option<String>,
    pub(crate) limits: Limits,
}

/// Directories that overlayfs has to be told something of, which only the agent may.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Marks {
    /// They hide what the layers below have in them.
    pub(super) opaque: Vec<Vec<u8>>,
    /// They hold whiteouts.
    pub(super) whiteouts: Vec<Vec<u8>>,
}

/// What became of it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Answer {
    Done {
        /// Of the whole archive, if the job names an algorithm.
        diff_id: Option<Digest>,
        unpacked: Unpacked,
        marks: Marks,
    },
    /// It cannot be decompressed.
    Inflate(String),
    /// The archive is refused, or cannot be written.
    Unpack(String),
    /// The process could not lock itself up, or was told nonsense.
    Helper(String),
}

/// What a layer came to, once its directory is as overlayfs wants it.
#[derive(Debug)]
pub(crate) struct Done {
    /// The digest of the archive, decompressed, if the job names an algorithm.
    pub(crate) diff_id: Option<Digest>,
    /// What was in it.
    pub(crate) unpacked: Unpacked,
}

/// Why there is no layer.
#[derive(Debug)]
pub(crate) enum Fault {
    /// It cannot be decompressed.
    Inflate(String),
    /// The archive is refused, or cannot be written.
    Unpack(super::UnpackError),
    /// The process that unpacks failed as such.
    Helper(String),
}
