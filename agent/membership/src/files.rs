//! The small files that say how this node came into its cluster, or out of it.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use agent_identity::JoinToken;
use agent_identity::store::{StoreError, write};
use tracing::warn;

use super::addresses::Addresses;
use crate::Options;

const ADDRESSES: &str = "addresses.json";
const UNFINISHED: &str = "unfinished";
const LEFT: &str = "left";

/// The directory `swarm` of the data directory.
#[derive(Debug, Clone)]
pub struct Files {
    directory: PathBuf,
}

impl Files {
    /// Nothing is touched yet.
    pub fn new(options: &Options) -> Self {
        let directory = options.data_dir.join("swarm");
        Self { directory: std::path::absolute(&directory).unwrap_or(directory) }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// Whether the node has left the cluster that `--join` and this `--token` are for.
    pub fn has_left(&self, token: Option<&JoinToken>) -> bool {
        let left_with = fs::read_to_string(self.path(LEFT));
        left_with.is_ok_and(|left_with| token.is_none_or(|token| token.fingerprint() == left_with))
    }

    /// The address of the node's API, if init or join have chosen one.
    pub fn saved_listen(&self) -> Option<SocketAddr> {
        Some(self.addresses()?.node?.listen)
    }

    pub(super) fn addresses(&self) -> Option<Addresses> {
        let path = self.path(ADDRESSES);
        let read = serde_json::from_slice(&fs::read(&path).ok()?);
        read.inspect_err(|error| warn!(%error, file = %path.display(), "the file is damaged")).ok()
    }

    pub(super) fn save_addresses(&self, addresses: &Addresses) -> Result<(), StoreError> {
        let text = serde_json::to_vec_pretty(addresses)
            .map_err(|error| failed("write", &self.path(ADDRESSES), error.into()))?;
        self.write(ADDRESSES, &text)
    }

    pub(super) fn is_unfinished(&self) -> bool {
        self.path(UNFINISHED).exists()
    }

    /// From now until [`Files::finish`], a crash ends with the node in no cluster.
    pub(super) fn begin(&self) -> Result<(), StoreError> {
        self.write(UNFINISHED, b"")
    }

    pub(super) fn finish(&self) -> Result<(), StoreError> {
        self.remove(UNFINISHED)
    }

    pub(super) fn note_left(&self, token: Option<&JoinToken>) -> Result<(), StoreError> {
        self.write(LEFT, token.map(JoinToken::fingerprint).unwrap_or_default().as_bytes())
    }

    pub(super) fn remove_addresses(&self) -> Result<(), StoreError> {
        self.remove(ADDRESSES)
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        // A controller that runs as another user has to pass through.
        let made = DirBuilder::new().recursive(true).mode(0o711).create(&self.directory);
        made.map_err(|source| failed("make", &self.directory, source))?;
        write(&self.path(name), bytes)
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        let path = self.path(name);
        match fs::remove_file(&path).and_then(|()| File::open(&self.directory)?.sync_all()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed("remove", &path, error)),
            _ => Ok(()),
        }
    }
}

fn failed(action: &'static str, path: &Path, source: io::Error) -> StoreError {
    StoreError::File { action, path: path.to_owned(), source }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_node_that_has_left_joins_again_only_with_another_token() {
        let data = tempfile::tempdir().unwrap();
        let token = |secret: &str| format!("RDST1-{}-{secret}", "0".repeat(64)).parse().unwrap();
        let files = Files::new(&Options { data_dir: data.path().to_owned(), ..Options::default() });
        assert!(!files.has_left(Some(&token("old"))));
        files.note_left(Some(&token("old"))).unwrap();
        assert!(files.has_left(Some(&token("old"))));
        assert!(files.has_left(None));
        assert!(!files.has_left(Some(&token("new"))));
    }
}
