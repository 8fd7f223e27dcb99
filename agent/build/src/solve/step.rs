//! Solves one step: computes its cache key, looks it up, and runs the step on a miss.

use std::sync::Arc;

use agent_engine::image::DraftLayer;
use buildkit::pb::file_action::Action;
use futures::future::{BoxFuture, FutureExt as _, try_join_all};

use super::link::Parents;
use super::{Build, Solved, exec, files, key};
use crate::cache::Entry;
use crate::error::{Error, Result};
use crate::graph::{Kind, Node, Selection, State, Step, Work};
use crate::snapshot::{Files, Layer, Snapshot};

/// For so many steps that copy from one context, the last layer is remembered.
const MAX_REMEMBERED_COPIES: usize = 256;

/// The digest of all operations and sources that lead to a node. It fetches sources, but runs no step.
fn recipe(build: &Arc<Build>, node: &Arc<Node>) -> BoxFuture<'static, Result<String>> {
    let this = Arc::clone(build);
    let node = Arc::clone(node);
    build.recipes.get(node.id.clone(), async move { recipe_with(&this, &node, node.kind.inputs()).await })
}

async fn recipe_with(build: &Arc<Build>, node: &Node, inputs: Vec<&State>) -> Result<String> {
    let whole = Selection::default();
    let (own, reads) = match &node.kind {
        Kind::Step(step) => {
            (key::of_operation(&step.work, &node.platform, build.epoch()), step.reads.as_slice())
        }
        Kind::Diff(..) => ("diff".to_owned(), &[][..]),
        _ => ("merge".to_owned(), &[][..]),
    };
    let mut parts = Vec::new();
    for (index, state) in inputs.into_iter().enumerate() {
        let read = index.checked_sub(1).and_then(|index| reads.get(index));
        parts.push(input_digest(build, state, read.map_or(&whole, |read| &read.selection)));
    }
    // A linked copy is not the same work as a plain one on the same base.
    let is_linked = matches!(&node.kind, Kind::Step(step) if step.is_linked);
    let own = if is_linked { format!("link {own}") } else { own };
    Ok(key::hash(&[own, key::hash(&try_join_all(parts).await?)]))
}

/// The recipe under which a step's key is remembered. That of a linked copy leaves out the base.
async fn lookup_recipe(build: &Arc<Build>, node: &Arc<Node>, step: &Step) -> Result<String> {
    if !step.is_linked {
        return recipe(build, node).await;
    }
    let mut inputs = vec![&None];
    inputs.extend(step.reads.iter().map(|read| &read.from));
    recipe_with(build, node, inputs).await
}

/// What an input adds to a recipe: its own recipe if it is built, its content if it is a source.
pub(crate) async fn input_digest(build: &Arc<Build>, state: &State, selection: &Selection) -> Result<String> {
    match state {
        Some(output) if is_built(state) => {
            Ok(format!("{}/{}", recipe(build, &output.node).await?, output.index))
        }
        _ => match build.solve(state).await? {
            Snapshot::Layers(layers) => Ok(key::of_layers(&layers)),
            files @ Snapshot::Files(_) => build.digest(&files, selection).await,
        },
    }
}

fn is_built(state: &State) -> bool {
    state.as_ref().is_some_and(|output| !matches!(output.node.kind, Kind::Source(_)))
}

pub(super) async fn solve(build: &Arc<Build>, node: &Arc<Node>, step: &Step) -> Result<Solved> {
    if let Work::Exec(exec) = &step.work {
        // Before the lookup: a cached result must not bypass `--allow`.
        exec::check_entitlements(build, exec)?;
    }
    let solve_reads = || try_join_all(step.reads.iter().map(|read| build.solve(&read.from))).boxed();
    // While the base is solved: solve what the step reads too, unless its recipe has a known key.
    let beside_base = async {
        let has_recipe = step.reads.iter().any(|read| is_built(&read.from));
        let recipe = if has_recipe { Some(lookup_recipe(build, node, step).await?) } else { None };
        let last_key = match &recipe {
            Some(recipe) if !node.is_volatile => build.key_of(recipe).await?,
            _ => None,
        };
        if last_key.is_none() {
            solve_reads().await?;
        }
        Ok::<_, Error>((recipe, last_key))
    };
    let (base, (recipe, last_key)) = tokio::try_join!(build.layers(&step.base), beside_base)?;
    let parents = match &step.work {
        Work::Files(actions) if step.is_linked => Some(Parents::find(build, actions, &base).await?),
        _ => None,
    };
    let prefix = parents.as_ref().map_or_else(|| key::of_layers(&base), Parents::digest);
    let operation = build.scoped(&key::of_operation(&step.work, &node.platform, build.epoch()));
    let attempt = Attempt { build, node, step, base, parents, prefix, operation, recipe };
    if let Some(key) = last_key.filter(|key| key.starts_with(&attempt.prefix))
        && let Some(solved) = attempt.find(&key).await?
    {
        return Ok(solved);
    }
    let reads = solve_reads().await?;
    let digests = async {
        let mut digests = Vec::new();
        for (snapshot, read) in reads.iter().zip(&step.reads) {
            digests.push(build.digest(snapshot, &read.selection).await?);
        }
        Ok::<_, Error>(digests)
    };
    let (copied, digests) = tokio::join!(biased; attempt.copy_ahead(&reads), digests);
    let key = key::of_step(&attempt.prefix, attempt.operation.clone(), digests?);
    if node.ignores_cache {
        return attempt.run(&key, &reads, copied).await;
    }
    // Another build that needs the same step waits here, and then finds it in the cache.
    let _only_one = build.building.lock(&key).await;
    match attempt.find(&key).await? {
        Some(solved) => Ok(solved),
        None => attempt.run(&key, &reads, copied).await,
    }
}

/// The directory that a step copies from, unless that is a stage or an image.
fn context(reads: &[Snapshot]) -> Option<&Files> {
    match reads.first()? {
        Snapshot::Files(files) => Some(files),
        Snapshot::Layers(_) => None,
    }
}

/// A step whose base is solved.
struct Attempt<'a> {
    build: &'a Build,
    node: &'a Node,
    step: &'a Step,
    base: Vec<Layer>,
    /// All that a linked copy sees of `base`.
    parents: Option<Parents>,
    /// What the keys of all steps on this base begin with.
    prefix: String,
    operation: String,
    recipe: Option<String>,
}

impl Attempt<'_> {
    /// The cached result, if the cache has every output.
    async fn find(&self, key: &str) -> Result<Option<Solved>> {
        let mut entries = Vec::new();
        for key in key::of_outputs(key, &self.step.work) {
            let Some(entry) = self.build.cached(&key, &self.node.name).boxed().await? else {
                return Ok(None);
            };
            entries.push(entry);
        }
        self.build.progress.vertex(&self.node.id, &self.node.name).end_cached();
        self.finish(entries, true).await.map(Some)
    }

    /// A copy of files that have been edited since the last one is hardly ever in the cache. So its layer is written while its
    /// key is computed, which takes as long. A failure is left to [`Attempt::run`].
    async fn copy_ahead(&self, reads: &[Snapshot]) -> Option<DraftLayer> {
        let Work::Files(actions) = &self.step.work else { return None };
        let context = context(reads).filter(|context| context.copies.lock().contains_key(&self.operation))?;
        let mut copied = self.step.reads.iter().take(actions.len());
        copied.find(|read| context.digests.get(&read.selection).is_none())?;
        self.copy(actions, reads).await.ok()
    }

    async fn copy(&self, actions: &[Action], reads: &[Snapshot]) -> Result<DraftLayer> {
        let base = if self.step.is_linked { &[][..] } else { &self.base };
        let parents = self.parents.clone().unwrap_or_default();
        let copies = context(reads).map(|context| &context.copies);
        let similar = copies.and_then(|copies| copies.lock().remove(&self.operation));
        let similar = similar.filter(|_| !self.node.ignores_cache);
        let layer = files::apply(self.build, actions, &self.step.reads, base, parents, reads, similar)
            .boxed()
            .await?;
        if let Some(copies) = copies.filter(|copies| copies.lock().len() < MAX_REMEMBERED_COPIES) {
            copies.lock().insert(self.operation.clone(), layer.diff_id.clone());
        }
        Ok(layer)
    }

    /// Runs the step, unless its layer has been `copied` ahead, and stores its outputs under `key`.
    async fn run(&self, key: &str, reads: &[Snapshot], copied: Option<DraftLayer>) -> Result<Solved> {
        let Self { build, node, base, .. } = self;
        let vertex = build.progress.vertex(&node.id, &node.name);
        let work = async {
            let layers = match &self.step.work {
                Work::Exec(exec) => exec::run(build, node, exec, base, reads, &vertex).boxed().await?,
                Work::Files(actions) => match copied {
                    Some(layer) => vec![layer],
                    None => vec![self.copy(actions, reads).await?],
                },
            };
            let mut entries = Vec::new();
            let created_ms = wall_clock::now_ms();
            for (key, layer) in key::of_outputs(key, &self.step.work).into_iter().zip(layers) {
                build.staging().remember(&key, &node.name, layer.clone(), created_ms).await?;
                entries.push(Entry { key, recipe: None, layer, created_ms });
            }
            self.finish(entries, false).await
        };
        let solved = work.await;
        vertex.end(solved)
    }

    async fn finish(&self, entries: Vec<Entry>, is_cached: bool) -> Result<Solved> {
        // Only the first output lies on the base.
        let mut outputs = Vec::new();
        let mut below = self.base.clone();
        let mut recipe = self.recipe.clone();
        for entry in entries {
            let mut layer = Layer::new(entry.layer.clone(), entry.created_ms);
            if let Work::Files(_) = self.step.work {
                layer.identity.clone_from(&entry.key);
            }
            below.push(layer);
            outputs.push(Snapshot::Layers(std::mem::take(&mut below)));
            self.build.note_use(Entry { recipe: recipe.take(), ..entry }).await?;
        }
        Ok(Solved { outputs: outputs.into(), is_cached })
    }
}
