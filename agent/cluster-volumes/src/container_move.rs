//! Moves a standalone container to another node. The target decides: the move has happened when it has written so.
//!
//! ```text
//! target:  journal ► image, volumes ► stop it there ► the rest ► create ► start ► journal: taken ► settle
//! source:                             journal ► stop ............ asks the target ► remove it, or start it again
//! ```
//!
//! Both keep a journal, and finish or undo the move after a crash. While the source cannot ask the target, the container stays
//! stopped there: it may be running on the other node.

mod source;
mod target;

use std::collections::BTreeMap;
use std::path::PathBuf;

use agent_engine::container::restart::RestartPolicy;
use agent_engine::storage::Error;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{ClusterVolumes, Fault};

/// The moves of this node.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    /// By ticket.
    offers: Mutex<BTreeMap<String, Offer>>,
    /// Held while a container that has left is stopped or settled.
    settling: tokio::sync::Mutex<()>,
    /// Held while a container arrives: two could bring volumes of one name.
    arriving: tokio::sync::Mutex<()>,
}

/// A container that one other node may fetch.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Offer {
    container: String,
    volumes: Vec<String>,
    to_id: String,
    to_address: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Journal {
    /// It is stopped here.
    Leaving { offer: Offer, was_running: bool, restart: RestartPolicy, started_at_ms: Option<u64> },
    /// Its volumes are being copied. Somebody else may take their names, or its own, meanwhile.
    Arriving { volumes: Vec<String> },
    /// Its volumes are here, and its name was still free. It is not started before its `id` is recorded.
    Creating { name: String, volumes: Vec<String>, id: Option<String> },
    /// It is here.
    Taken,
}

impl ClusterVolumes {
    fn journals(&self) -> PathBuf {
        self.0.engine.config().data_dir.join("moves")
    }

    fn journal_path(&self, ticket: &str) -> Result<PathBuf, Fault> {
        match ticket.len() == 64 && ticket.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            true => Ok(self.journals().join(ticket)),
            false => Err(Fault::refused("that is no ticket of a move")),
        }
    }

    fn read_journal(&self, ticket: &str) -> Result<Option<Journal>, Fault> {
        let path = self.journal_path(ticket)?;
        match std::fs::read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            read => {
                let read = read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
                Ok(Some(read.map_err(Error::host("read", &path))?))
            }
        }
    }

    /// `None` deletes it.
    async fn write_journal(&self, ticket: &str, journal: Option<Journal>) -> Result<(), Fault> {
        let path = self.journal_path(ticket)?;
        let dir = self.journals();
        let write = move || {
            std::fs::create_dir_all(&dir)?;
            if let Some(journal) = journal {
                let partial = path.with_extension("partial");
                return disk::replace_file_via(&path, &partial, &[&serde_json::to_vec(&journal)?]).map(drop);
            }
            if path.exists() {
                std::fs::remove_file(&path)?;
            }
            std::fs::File::open(&dir)?.sync_all()
        };
        let written = tokio::task::spawn_blocking(write).await.unwrap_or_else(|error| Err(error.into()));
        Ok(written.map_err(Error::host("write to", &self.journals()))?)
    }

    pub(super) async fn recover_container_moves(&self) {
        let _alone = self.0.moves.arriving.lock().await;
        let entries = std::fs::read_dir(self.journals()).into_iter().flatten().flatten();
        let tickets: Vec<String> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        for ticket in tickets {
            match self.read_journal(&ticket) {
                Ok(Some(Journal::Leaving { .. })) => self.settle_later(ticket),
                Ok(Some(Journal::Arriving { .. } | Journal::Creating { .. })) => {
                    if let Err(error) = self.conclude(&ticket, false).await {
                        tracing::warn!(%error, "cannot undo the move of a container");
                    }
                }
                _ => {}
            }
        }
    }
}
