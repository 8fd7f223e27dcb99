//! Steps and their cache keys.
//!
//! A step's **key** is made of the layers below it, its operation, and the content of what it reads. To know that content
//! another stage may have to be built first. So such a step also has a **recipe**: a digest of all operations and sources
//! that lead to it, which takes no step to compute. The cache knows which key a recipe came to last time, and a stage that
//! is only copied from need then not be there at all.

use std::sync::Arc;

use agent_engine::content::Digest;
use buildkit::pb;
use futures::future::{BoxFuture, FutureExt as _, try_join_all};
use prost::Message as _;

use super::{Build, Layer, Snapshot, Solved, exec, files, select};
use crate::cache::Entry;
use crate::error::{Error, Result};
use crate::graph::{Kind, Node, Selection, State, Step, Work, is_output};

fn hash(parts: &[String]) -> String {
    Digest::of(parts.join("\n").as_bytes()).hex().to_owned()
}

fn identity(layers: &[Layer]) -> String {
    hash(&layers.iter().map(|layer| layer.identity.clone()).collect::<Vec<_>>())
}

/// A digest of what a step does. Proxies and addresses of hosts differ between machines and do not count.
fn operation(build: &Build, node: &Node, work: &Work) -> String {
    let mut bytes = format!("{:?}", build.epoch).into_bytes();
    match work {
        Work::Files(actions) => actions.iter().for_each(|action| action.encode(&mut bytes)),
        Work::Exec(exec) => {
            let meta =
                exec.meta.clone().map(|meta| pb::Meta { proxy_env: None, extra_hosts: Vec::new(), ..meta });
            bytes.extend(
                node.platform.to_string().bytes().chain(pb::ExecOp { meta, ..*exec.clone() }.encode_to_vec()),
            );
        }
    }
    Digest::of(&bytes).to_string()
}

fn recipe(build: &Arc<Build>, node: &Arc<Node>) -> BoxFuture<'static, Result<String>> {
    let this = Arc::clone(build);
    let node = Arc::clone(node);
    build.recipes.get(node.id.clone(), async move {
        let whole = Selection::default();
        let (own, reads) = match &node.kind {
            Kind::Step(step) => (operation(&this, &node, &step.work), step.reads.as_slice()),
            Kind::Diff(..) => ("diff".to_owned(), &[][..]),
            _ => ("merge".to_owned(), &[][..]),
        };
        let mut parts = Vec::new();
        for (index, state) in node.kind.inputs().into_iter().enumerate() {
            let read = index.checked_sub(1).and_then(|index| reads.get(index));
            parts.push(ingredient(&this, state, read.map_or(&whole, |read| &read.selection)));
        }
        Ok(hash(&[own, hash(&try_join_all(parts).await?)]))
    })
}

async fn ingredient(build: &Arc<Build>, state: &State, selection: &Selection) -> Result<String> {
    match state {
        Some(output) if is_built(state) => {
            Ok(format!("{}/{}", recipe(build, &output.node).await?, output.index))
        }
        _ => match build.solve(state).await? {
            Snapshot::Layers(layers) => Ok(identity(&layers)),
            files @ Snapshot::Files(_) => select::digest(build, &files, selection).await,
        },
    }
}

fn is_built(state: &State) -> bool {
    state.as_ref().is_some_and(|output| !matches!(output.node.kind, Kind::Source(_)))
}

pub(super) async fn solve(build: &Arc<Build>, node: &Arc<Node>, step: &Step) -> Result<Solved> {
    if let Work::Exec(exec) = &step.work {
        exec::check_entitlements(build, exec)?;
    }
    let solve_reads = || try_join_all(step.reads.iter().map(|read| build.solve(&read.from))).boxed();
    let beside_base = async {
        let has_recipe = step.reads.iter().any(|read| is_built(&read.from));
        let recipe = if has_recipe { Some(recipe(build, node).await?) } else { None };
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
    let attempt = Attempt { build, node, step, prefix: identity(&base), base, recipe };
    if let Some(key) = last_key.filter(|key| key.starts_with(&attempt.prefix))
        && let Some(solved) = attempt.find(&key).await?
    {
        return Ok(solved);
    }
    let reads = solve_reads().await?;
    let mut parts = vec![operation(build, node, &step.work)];
    for (snapshot, read) in reads.iter().zip(&step.reads) {
        parts.push(select::digest(build, snapshot, &read.selection).await?);
    }
    let key = format!("{}:{}", attempt.prefix, hash(&parts));
    if node.ignores_cache {
        return attempt.run(&key, &reads).await;
    }
    // Another build that needs the same step waits here, and then finds it in the cache.
    let _only_one = build.building.lock(&key).await;
    match attempt.find(&key).await? {
        Some(solved) => Ok(solved),
        None => attempt.run(&key, &reads).await,
    }
}

/// A step whose base is solved.
struct Attempt<'a> {
    build: &'a Build,
    node: &'a Node,
    step: &'a Step,
    base: Vec<Layer>,
    /// What the keys of all steps on this base begin with.
    prefix: String,
    recipe: Option<String>,
}

impl Attempt<'_> {
    /// One key for each output.
    fn keys(&self, key: &str) -> Vec<String> {
        let more = match &self.step.work {
            Work::Exec(exec) => exec.mounts.iter().filter(|mount| is_output(mount)).count(),
            Work::Files(_) => 0,
        };
        [key.to_owned()].into_iter().chain((0..more).map(|index| format!("{key}/{index}"))).collect()
    }

    async fn find(&self, key: &str) -> Result<Option<Solved>> {
        let mut entries = Vec::new();
        for key in self.keys(key) {
            let Some(entry) = self.build.cached(&key, &self.node.name).boxed().await? else {
                return Ok(None);
            };
            entries.push(entry);
        }
        self.build.progress.vertex(&self.node.id, &self.node.name).end_cached();
        self.finish(entries, true).await.map(Some)
    }

    async fn run(&self, key: &str, reads: &[Snapshot]) -> Result<Solved> {
        let Self { build, node, base, .. } = self;
        let vertex = build.progress.vertex(&node.id, &node.name);
        let work = async {
            let layers = match &self.step.work {
                Work::Exec(exec) => exec::run(build, node, exec, base, reads, &vertex).boxed().await?,
                Work::Files(actions) => {
                    vec![files::apply(build, actions, &self.step.reads, base, reads).boxed().await?]
                }
            };
            let mut entries = Vec::new();
            let created_ms = super::now_ms();
            for (key, layer) in self.keys(key).into_iter().zip(layers) {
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
