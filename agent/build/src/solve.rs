//! The solver: turns nodes of a graph into file systems, each node once, independent ones in parallel.
//!
//! `source` fetches what a graph begins with. `step` asks the cache, and has `exec` or `files` make the layer if it must.

pub(crate) mod container;
mod diff;
mod exec;
pub(crate) mod files;
mod memo;
pub(crate) mod select;
pub(crate) mod source;
mod step;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use agent_engine::content::Digest;
use agent_engine::files::{LayerWriter, Rewrite, Tree};
use agent_engine::image::{Credentials, DraftLayer, Platform, Reference, Staging};
use agent_engine::{Building, Engine};
use buildkit::control::SolveRequest;
use buildkit::pb::Definition;
use futures::future::{BoxFuture, try_join_all};
use parking_lot::Mutex;

use self::memo::Memo;
use crate::builder::Builder;
use crate::cache::Cache;
use crate::error::{Error, Result};
use crate::graph::{Graph, Kind, Node, Selection, State};
use crate::options::Options;
use crate::progress::Progress;
use crate::session::Session;

/// Each merge can double the layers, and overlayfs stacks no more than this.
const MAX_MERGED: usize = 500;

/// One build. All that it has made or found stays on the host as long as it lives.
#[derive(Debug)]
pub(crate) struct Build {
    pub(crate) builder: Builder,
    pub(crate) building: Building,
    pub(crate) progress: Progress,
    pub(crate) request: SolveRequest,
    pub(crate) options: Options,
    /// `SOURCE_DATE_EPOCH`: no file is younger.
    pub(crate) epoch: Option<i64>,
    pub(crate) client: Client,
    pub(crate) cache: Cache,
    /// What came from outside, for the provenance: digests by URI.
    pub(crate) materials: Mutex<BTreeMap<String, String>>,
    solved: Memo<String, Solved>,
    recipes: Memo<String, String>,
    images: Memo<(String, Platform), Arc<source::image::Resolved>>,
}

#[derive(Debug)]
pub(crate) enum Client {
    Session(Session),
    /// One that has sent everything with its request.
    Classic {
        context: Option<Arc<Files>>,
        logins: BTreeMap<String, Credentials>,
    },
}

#[derive(Debug, Clone)]
pub(crate) struct Layer {
    pub(crate) stored: DraftLayer,
    /// What cache keys know it by: its diff id or, for copied files, a digest that ignores their times.
    pub(crate) identity: String,
    pub(crate) created_ms: u64,
}

/// A directory that is no layer: a context, a checkout, a download.
#[derive(Debug)]
pub(crate) struct Files {
    pub(crate) id: Digest,
    /// Removes the directory when it is dropped.
    pub(crate) owner: Building,
    digests: Mutex<HashMap<Selection, String>>,
}

/// A solved file system.
#[derive(Debug, Clone)]
pub(crate) enum Snapshot {
    Layers(Vec<Layer>),
    Files(Arc<Files>),
}

#[derive(Debug, Clone)]
pub(crate) struct Solved {
    outputs: Arc<[Snapshot]>,
    pub(crate) is_cached: bool,
}

impl Files {
    /// Unpacks an archive, compressed or not.
    pub(crate) async fn unpack(
        engine: &Engine,
        archive: tokio::sync::mpsc::Receiver<Option<bytes::Bytes>>,
    ) -> Result<Self> {
        let owner = engine.building();
        Ok(Self::new(owner.take_in(archive).await?, owner))
    }

    pub(crate) fn new(id: Digest, owner: Building) -> Self {
        Self { id, owner, digests: Mutex::default() }
    }
}

impl Layer {
    fn new(stored: DraftLayer, created_ms: u64) -> Self {
        Self { identity: stored.diff_id.to_string(), stored, created_ms }
    }
}

pub(crate) fn now_ms() -> u64 {
    jiff::Timestamp::now().as_millisecond().unsigned_abs()
}

impl Drop for Build {
    fn drop(&mut self) {
        self.builder.trim_soon();
    }
}

impl Build {
    pub(crate) fn new(
        builder: &Builder,
        request: SolveRequest,
        client: Client,
        progress: Progress,
    ) -> Result<Arc<Self>> {
        let options = Options::new(&request.frontend_attrs);
        let epoch = options.parse::<u32>("build-arg:SOURCE_DATE_EPOCH")?.map(i64::from);
        let (cache, materials, solved, recipes, images) = Default::default();
        let building = builder.0.engine.building();
        let builder = builder.clone();
        Ok(Arc::new(Self {
            builder,
            building,
            progress,
            request,
            options,
            epoch,
            client,
            cache,
            materials,
            solved,
            recipes,
            images,
        }))
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.builder.0.engine
    }

    pub(crate) fn staging(&self) -> &Staging {
        self.building.staging()
    }

    pub(crate) fn session(&self) -> Result<&Session> {
        match &self.client {
            Client::Session(session) => Ok(session),
            Client::Classic { .. } => {
                Err(Error::invalid("this needs a BuildKit client: use 'ctl build' or 'docker buildx build'"))
            }
        }
    }

    pub(crate) async fn login(&self, image: &Reference) -> Option<Credentials> {
        match &self.client {
            Client::Session(session) => session.login(image.domain()).await,
            Client::Classic { logins, .. } => logins.get(image.domain()).cloned(),
        }
    }

    async fn secret(&self, id: &str) -> Result<Option<Vec<u8>>> {
        let Ok(session) = self.session() else { return Ok(None) };
        session.secret(id).await
    }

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
                    return Err(Error::invalid(format!("a merge has at most {MAX_MERGED} layers")));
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

    pub(crate) async fn solve(self: &Arc<Self>, state: &State) -> Result<Snapshot> {
        let Some(output) = state else { return Ok(Snapshot::Layers(Vec::new())) };
        let found = self.node(&output.node).await?.outputs.get(output.index).cloned();
        found.ok_or_else(|| Error::invalid(format!("there is no output {}", output.id())))
    }

    /// Solves a state that is built upon or exported: a directory becomes a layer.
    pub(crate) fn layers<'a>(self: &'a Arc<Self>, state: &'a State) -> BoxFuture<'a, Result<Vec<Layer>>> {
        Box::pin(async move {
            match self.solve(state).await? {
                Snapshot::Layers(layers) => Ok(layers),
                files @ Snapshot::Files(_) => {
                    let identity = select::digest(self, &files, &Selection::default()).await?;
                    let stored = self.pack(vec![(String::new(), self.tree(&files).await?)]).await?;
                    Ok(vec![Layer { stored, identity, created_ms: self.now().unsigned_abs() * 1000 }])
                }
            }
        })
    }

    /// One layer of whole trees, each at a path.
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
        Rewrite { latest: self.epoch, ..Rewrite::default() }
    }

    /// The time of new files, in seconds.
    fn now(&self) -> i64 {
        self.epoch.unwrap_or_else(|| jiff::Timestamp::now().as_second())
    }

    /// The directories to mount for a snapshot; at least one.
    async fn directories(&self, snapshot: &Snapshot) -> Result<Vec<Digest>> {
        Ok(match snapshot {
            Snapshot::Files(files) => vec![files.id.clone()],
            Snapshot::Layers(none) if none.is_empty() => vec![self.pack(Vec::new()).await?.diff_id],
            Snapshot::Layers(layers) => layers.iter().map(|layer| layer.stored.diff_id.clone()).collect(),
        })
    }

    pub(crate) fn tree<'a>(&'a self, snapshot: &'a Snapshot) -> BoxFuture<'a, Result<Tree>> {
        Box::pin(async move { self.mount(&self.directories(snapshot).await?).await })
    }

    pub(crate) async fn mount(&self, directories: &[Digest]) -> Result<Tree> {
        self.building.tree(directories).await?.ok_or_else(|| Error::failed("there are no layers to mount"))
    }

    /// Solves a graph to read its files.
    pub(crate) async fn open(self: &Arc<Self>, definition: &Definition) -> Result<Tree> {
        self.tree(&self.solve(&Graph::load(definition)?.result).await?).await
    }
}
