//! The solver: turns nodes of a graph into file systems, each node once, independent ones in parallel.
//!
//! `source` fetches what a graph begins with. `step` asks the cache, and has `exec` or `files` make the layer if it must.

mod cache;
pub(crate) mod container;
mod diff;
mod exec;
pub(crate) mod files;
mod key;
mod link;
mod memo;
pub(crate) mod source;
pub(crate) mod step;

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_engine::content::Digest;
use agent_engine::files::{LayerWriter, Rewrite, Tree};
use agent_engine::image::{DraftLayer, Platform, Staging};
use agent_engine::{Building, Engine};
use buildkit::control::SolveRequest;
use buildkit::pb::Definition;
use futures::future::{BoxFuture, try_join_all};
use parking_lot::Mutex;

use self::memo::Memo;
use crate::cache::Cache;
use crate::client::Client;
use crate::error::{Failure, Invalid, Result};
use crate::graph::{Graph, Kind, Node, Selection, State};
use crate::operator::{self, Operator};
use crate::options::Options;
use crate::progress::Progress;
use crate::snapshot::{Layer, Snapshot};
use crate::store::Access;
use crate::worker::Worker;
use crate::{epoch, select};

/// Each merge can double the layers, and overlayfs stacks no more than this.
const MAX_MERGED: usize = 500;

/// One build. The layers and images that it uses are safe from garbage collection until it is dropped.
#[derive(Debug)]
pub(crate) struct Build {
    pub(crate) worker: Arc<Worker>,
    pub(crate) building: Building,
    pub(crate) progress: Progress,
    pub(crate) request: SolveRequest,
    pub(crate) options: Options,
    /// `SOURCE_DATE_EPOCH` in seconds: later file timestamps are clamped to it. The Dockerfile may set it.
    epoch: Mutex<Option<i64>>,
    pub(crate) client: Client,
    /// The user, unless that is an administrator.
    pub(crate) operator: Option<Operator>,
    pub(crate) cache: Cache,
    /// What came from outside, for the provenance: digests by URI.
    pub(crate) materials: Mutex<BTreeMap<String, String>>,
    solved: Memo<String, Solved>,
    recipes: Memo<String, String>,
    images: Memo<(String, Platform), Arc<source::image::Resolved>>,
}

/// The result of a node: one snapshot for each of its outputs.
#[derive(Debug, Clone)]
pub(crate) struct Solved {
    outputs: Arc<[Snapshot]>,
    pub(crate) is_cached: bool,
}

impl Drop for Build {
    fn drop(&mut self) {
        self.worker.trim_soon();
    }
}

impl Build {
    pub(crate) fn new(
        worker: &Arc<Worker>,
        request: SolveRequest,
        client: Client,
        operator: Option<Operator>,
        progress: Progress,
    ) -> Result<Arc<Self>> {
        let options = Options::new(&request.frontend_attrs);
        let given = options.argument(epoch::NAME).filter(|text| text != epoch::OF_CONTEXT);
        let epoch = Mutex::new(epoch::parse(&given.unwrap_or_default())?);
        Ok(Arc::new(Self {
            worker: Arc::clone(worker),
            building: worker.engine.building(),
            progress,
            request,
            options,
            epoch,
            client,
            operator,
            cache: Cache::default(),
            materials: Mutex::default(),
            solved: Memo::default(),
            recipes: Memo::default(),
            images: Memo::default(),
        }))
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.worker.engine
    }

    /// The name under which this build's user caches something.
    fn scoped(&self, name: &str) -> String {
        operator::scoped(self.operator.as_ref(), name)
    }

    pub(crate) fn staging(&self) -> &Staging {
        self.building.staging()
    }

    /// What this build needs to read from and write to registries and OCI layouts.
    pub(crate) fn access(&self) -> Access<'_> {
        Access { staging: self.staging(), client: &self.client, build_id: &self.request.r#ref }
    }

    /// `SOURCE_DATE_EPOCH` in seconds.
    pub(crate) fn epoch(&self) -> Option<i64> {
        *self.epoch.lock()
    }

    /// For a frontend, before it solves any step.
    pub(crate) fn set_epoch(&self, seconds: i64) {
        *self.epoch.lock() = Some(seconds);
    }

    /// `SOURCE_DATE_EPOCH` in milliseconds.
    pub(crate) fn epoch_ms(&self) -> Option<u64> {
        self.epoch().map(|seconds| seconds.unsigned_abs() * 1000)
    }

    /// Solves a node, once however many steps depend on it.
    pub(crate) fn node(self: &Arc<Self>, node: &Arc<Node>) -> BoxFuture<'static, Result<Solved>> {
        let build = Arc::clone(self);
        let node = Arc::clone(node);
        self.solved.get(node.id.clone(), async move {
            build.evaluate(&node).await.map_err(|error| error.at(node.location.clone()))
        })
    }

    async fn evaluate(self: &Arc<Self>, node: &Arc<Node>) -> Result<Solved> {
        let snapshot = match &node.kind {
            Kind::Step(step) => return step::solve(self, node, step).await,
            Kind::Source(source) => source::fetch(self, node, source).await?,
            Kind::Merge(all) => {
                let stacks = try_join_all(all.iter().map(|state| self.layers(state))).await?;
                if stacks.iter().map(Vec::len).sum::<usize>() > MAX_MERGED {
                    return Err(Invalid::TooManyMergedLayers(MAX_MERGED).into());
                }
                Snapshot::Layers(stacks.concat())
            }
            Kind::Diff(lower, upper) => {
                let (lower, upper) = tokio::try_join!(self.layers(lower), self.layers(upper))?;
                Snapshot::Layers(diff::between(self, lower, upper).await?)
            }
        };
        Ok(Solved { outputs: [snapshot].into(), is_cached: false })
    }

    /// Solves one output of a node, and all that it depends on.
    pub(crate) async fn solve(self: &Arc<Self>, state: &State) -> Result<Snapshot> {
        let Some(output) = state else { return Ok(Snapshot::Layers(Vec::new())) };
        let found = self.node(&output.node).await?.outputs.get(output.index).cloned();
        found.ok_or_else(|| Invalid::NoSuchOutput(output.id()).into())
    }

    /// Solves a state that is built upon or exported: a directory becomes a layer.
    pub(crate) fn layers<'a>(self: &'a Arc<Self>, state: &'a State) -> BoxFuture<'a, Result<Vec<Layer>>> {
        Box::pin(async move {
            match self.solve(state).await? {
                Snapshot::Layers(layers) => Ok(layers),
                files @ Snapshot::Files(_) => {
                    let identity = self.digest(&files, &Selection::default()).await?;
                    let stored = self.pack(vec![(String::new(), self.tree(&files).await?)]).await?;
                    Ok(vec![Layer { stored, identity, created_ms: self.now().unsigned_abs() * 1000 }])
                }
            }
        })
    }

    /// The content digest of the selected files, for a cache key.
    async fn digest(&self, snapshot: &Snapshot, selection: &Selection) -> Result<String> {
        let known = match snapshot {
            Snapshot::Layers(layers) => layers.is_empty().then(String::new),
            Snapshot::Files(files) => files.digests.get(selection),
        };
        if let Some(digest) = known {
            return Ok(digest);
        }
        let tree = self.tree(snapshot).await?;
        let snapshot = snapshot.clone();
        let selection = selection.clone();
        let reading = tokio::task::spawn_blocking(move || match snapshot {
            Snapshot::Layers(_) => select::digest(&tree, &selection, None),
            Snapshot::Files(files) => files.digests.compute(&tree, selection),
        });
        reading.await?
    }

    /// Packs whole trees into one layer, each at its path.
    pub(crate) async fn pack(&self, trees: Vec<(String, Tree)>) -> Result<DraftLayer> {
        let rewrite = self.rewrite();
        let now = self.now();
        let written = self.staging().layer(move |sink| {
            let mut writer = LayerWriter::new(sink, None, rewrite, now);
            trees.iter().try_for_each(|(path, tree)| writer.copy(tree, b"", path.as_bytes(), &|_| true))?;
            Ok(writer.finish()?)
        });
        Ok(written.await?)
    }

    fn rewrite(&self) -> Rewrite {
        Rewrite { latest: self.epoch(), ..Rewrite::default() }
    }

    /// The time of new files, in seconds.
    fn now(&self) -> i64 {
        self.epoch().unwrap_or_else(|| jiff::Timestamp::now().as_second())
    }

    /// The directories to mount for a snapshot; at least one.
    async fn directories(&self, snapshot: &Snapshot) -> Result<Vec<Digest>> {
        Ok(match snapshot {
            Snapshot::Files(files) => vec![files.id.clone()],
            Snapshot::Layers(none) if none.is_empty() => vec![self.pack(Vec::new()).await?.diff_id],
            Snapshot::Layers(layers) => layers.iter().map(|layer| layer.stored.diff_id.clone()).collect(),
        })
    }

    /// Opens a snapshot for reading.
    pub(crate) fn tree<'a>(&'a self, snapshot: &'a Snapshot) -> BoxFuture<'a, Result<Tree>> {
        Box::pin(async move { self.mount(&self.directories(snapshot).await?).await })
    }

    /// Stacks unpacked layers, base first, and opens them for reading.
    pub(crate) async fn mount(&self, directories: &[Digest]) -> Result<Tree> {
        self.building.tree(directories).await?.ok_or_else(|| Failure::NoLayers.into())
    }

    /// Solves a graph to read its files.
    pub(crate) async fn open(self: &Arc<Self>, definition: &Definition) -> Result<Tree> {
        self.tree(&self.solve(&Graph::load(definition)?.result).await?).await
    }
}
