//! The note in an entry of the trash that says which volume it is a conversion of.

use agent_engine::storage::Error;
use agent_engine::volume::Stored;
use serde::{Deserialize, Serialize};

/// In the directory of an entry that has yet to catch up. It has a [`Source`].
const FILE_NAME: &str = "converted-from";

/// The data that an entry of the trash is a conversion of.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Source {
    pub(crate) id: u64,
    pub(crate) epoch: u64,
    /// As the `since_ms` of a mirror by rsync.
    pub(crate) since_ms: u64,
}

impl Source {
    pub(crate) fn write(self, entry: &Stored) -> Result<(), Error> {
        let file = entry.dir.join(FILE_NAME);
        let json = serde_json::to_vec(&self).unwrap_or_default();
        disk::replace_file(&file, &json).map_err(Error::host("write", &file))
    }

    pub(crate) fn read(entry: &Stored) -> Result<Option<Self>, Error> {
        let file = entry.dir.join(FILE_NAME);
        match std::fs::read(&file) {
            Ok(json) => Ok(Some(serde_json::from_slice(&json).map_err(Error::host("read", &file))?)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::host("read", &file)(error)),
        }
    }

    pub(crate) fn remove(entry: &Stored) -> Result<(), Error> {
        let file = entry.dir.join(FILE_NAME);
        disk::remove_file(&file).map_err(Error::host("delete", &file))
    }
}

pub(crate) fn is_conversion(entry: &Stored) -> bool {
    entry.dir.join(FILE_NAME).exists()
}
