//! The small files that say how this node came into its cluster, or out of it.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use agent_identity::JoinToken;
use agent_identity::store::{StoreError, write};
use tracing::warn;

use super::addresses::Addresses;
use crate::config::Config;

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
    pub fn new(config: &Config) -> Self {
        let directory = config.data_dir.join("swarm");
        Self { directory: std::path::absolute(&directory).unwrap_or(directory) }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// Takes `--join` and `--token` out of the options if the node has left the cluster that they were for.
    pub fn drop_stale_join(&self, config: &mut Config) {
        let Ok(left_with) = fs::read_to_string(self.path(LEFT)) else { return };
        if config.token.as_ref().is_none_or(|token| token.fingerprint() == left_with) {
            config.join = None;
            config.token = None;
        }
    }

    /// The options with the address of the node's API that init or join have chosen.
    pub fn with_saved_listen(&self, config: &Config) -> Config {
        let saved = self.addresses().and_then(|addresses| addresses.node);
        Config { listen: saved.map_or(config.listen, |node| node.listen), ..config.clone() }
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
    use clap::Parser as _;

    use super::*;

    #[test]
    fn a_node_that_has_left_joins_again_only_with_another_token() {
        let data = tempfile::tempdir().unwrap();
        let config = |secret: &str| {
            let token = format!("RDST1-{}-{secret}", "0".repeat(64));
            let data = data.path().to_str().unwrap();
            Config::parse_from(["agent", "--data-dir", data, "--join", "c:1", "--token", &token])
        };
        let files = Files::new(&config("old"));
        let joins = |mut config: Config| {
            files.drop_stale_join(&mut config);
            config.join.is_some()
        };
        assert!(joins(config("old")));
        files.note_left(config("old").token.as_ref()).unwrap();
        assert!(!joins(config("old")));
        assert!(!joins(Config { token: None, ..config("old") }));
        assert!(joins(config("new")));
    }
}
