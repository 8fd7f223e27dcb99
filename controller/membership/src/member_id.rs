//! Which controller of the cluster a data directory belongs to: `D/controller.json`. Without that file it is the
//! founder, number 1.

use std::io;
use std::path::{Path, PathBuf};

use controller_ca::{read_if_there, write_private};
use serde::{Deserialize, Serialize};

/// The first controller of every cluster; every log begins with it as its only voter.
pub const FOUNDER: u64 = 1;

/// Who this controller is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberId {
    /// Its number, which is its Raft id.
    pub number: u64,
    /// Of the cluster; grows when it is recovered or restored, so that those who were left behind are known by it.
    #[serde(default)]
    pub incarnation: u64,
}

/// The file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {source}", path.display())]
pub struct MemberIdError {
    path: PathBuf,
    source: io::Error,
}

fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("controller.json")
}

impl MemberId {
    /// Reads the ID from a data directory; `None` if it has none.
    pub fn load(data_dir: &Path) -> Result<Option<Self>, MemberIdError> {
        let path = path(data_dir);
        let read = read_if_there(&path).and_then(|text| {
            text.map(|text| serde_json::from_str(&text).map_err(io::Error::from)).transpose()
        });
        read.map_err(|source| MemberIdError { path, source })
    }

    /// Writes it, durably.
    pub fn save(&self, data_dir: &Path) -> Result<(), MemberIdError> {
        let path = path(data_dir);
        let write = || write_private(&path, &serde_json::to_vec(self)?);
        write().map_err(|source| MemberIdError { path: path.clone(), source })
    }
}
