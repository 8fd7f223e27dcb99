//! Solved file systems: a stack of layers, or a plain directory.

use std::collections::HashMap;
use std::sync::Arc;

use agent_engine::content::Digest;
use agent_engine::image::DraftLayer;
use agent_engine::{Building, Engine};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::digests::Digests;
use crate::error::Result;

/// The result of solving one output of a graph.
#[derive(Debug, Clone)]
pub(crate) enum Snapshot {
    /// The base layer comes first. `scratch` has none.
    Layers(Vec<Layer>),
    Files(Arc<Files>),
}

/// A layer in the engine's image store.
#[derive(Debug, Clone)]
pub(crate) struct Layer {
    pub(crate) stored: DraftLayer,
    /// Stands for the layer in cache keys: its diff ID or, for copied files, a digest that ignores their timestamps.
    pub(crate) identity: String,
    /// 0 for a layer of a base image.
    pub(crate) created_ms: u64,
}

/// A directory that is not a layer: a build context, a Git checkout or a download.
#[derive(Debug)]
pub(crate) struct Files {
    pub(crate) id: Digest,
    /// Removes the directory when it is dropped.
    pub(crate) owner: Building,
    pub(crate) digests: Digests,
    /// The layer that each operation last made of it, or of a version that differed little.
    pub(crate) copies: Mutex<HashMap<String, Digest>>,
    /// The time of a commit, or a download's `Last-Modified`, in seconds since 1970.
    pub(crate) modified: Option<i64>,
}

impl Layer {
    pub(crate) fn new(stored: DraftLayer, created_ms: u64) -> Self {
        Self { identity: stored.diff_id.to_string(), stored, created_ms }
    }
}

impl Files {
    pub(crate) fn new(id: Digest, owner: Building) -> Self {
        Self { id, owner, digests: Digests::default(), copies: Mutex::default(), modified: None }
    }

    /// Unpacks a tar archive, compressed or not.
    pub(crate) async fn unpack(engine: &Engine, archive: mpsc::Receiver<Option<Bytes>>) -> Result<Self> {
        let owner = engine.building();
        Ok(Self::new(owner.take_in(archive).await?, owner))
    }
}
