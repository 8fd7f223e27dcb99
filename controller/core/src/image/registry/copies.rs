//! Which nodes hold the registry's manifests: where a push goes, who replaces a lost copy, and which copy is spare.
//!
//! Each repository ranks the nodes by a hash, so its manifests share their layers, and repositories spread over the
//! cluster. Copies stay where they are while their nodes are healthy. A node gives one up only when enough others have
//! reported theirs.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::generation;
use crate::ids::NodeId;
use crate::object::registry::{Change, Manifest};
use crate::object::{Availability, DISK_FULL, Node};
use crate::state::State;

/// The nodes that get new copies: those that joined first.
const MAX_TARGETS: usize = 16;
/// Copies that a node is asked to make at a time.
const MAX_FETCHES: usize = 256;

/// What one node has and lacks, each as `REPOSITORY@DIGEST`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Duties {
    /// The cluster counts on these.
    pub held: Vec<String>,
    /// It is to copy these from their holders.
    pub fetch: Vec<String>,
}

/// Changes whenever [`duties`] may.
#[must_use]
pub fn version(state: &State) -> u64 {
    state.registry.version.max(state.index.nodes_version)
}

fn may_hold(node: &Node) -> bool {
    node.availability != Availability::Drain && node.description.agent_generation >= generation::REGISTRY
}

/// The copies that a manifest needs. A node that is down still counts, so an outage does not lower it.
#[must_use]
pub fn needed(state: &State) -> usize {
    state.nodes().filter(|node| may_hold(node)).take(state.registry.settings.copies as usize).count().max(1)
}

/// The nodes that get new copies.
#[must_use]
pub fn pool(state: &State) -> Vec<&Node> {
    let mut nodes: Vec<&Node> =
        state.nodes().map(Arc::as_ref).filter(|node| node.is_ready() && may_hold(node)).collect();
    nodes.sort_by_key(|node| (is_full(node), node.joined_at, node.id));
    nodes.truncate(MAX_TARGETS);
    nodes
}

/// The nodes of the [`pool`] in a repository's order.
#[must_use]
pub fn targets<'a>(pool: &[&'a Node], repository: &str) -> Vec<&'a Node> {
    let mut nodes = pool.to_vec();
    nodes.sort_by_cached_key(|node| (is_full(node), rank(repository, &node.id)));
    nodes
}

fn is_full(node: &Node) -> bool {
    node.description.disk_percent >= DISK_FULL
}

/// FNV-1a, which is the same in every version.
fn rank(repository: &str, node: &NodeId) -> u64 {
    let bytes = repository.bytes().chain(node.as_str().bytes());
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}

/// The holders of a manifest that can serve it now.
pub fn ready_holders<'a>(state: &'a State, manifest: &'a Manifest) -> impl Iterator<Item = &'a Node> {
    manifest.holders.iter().filter_map(|id| state.node(id)).map(Arc::as_ref).filter(|node| node.is_ready())
}

/// Whether a manifest has enough copies on healthy nodes that rank before `node`, or on any if that is drained.
pub(crate) fn is_spare(state: &State, repository: &str, manifest: &Manifest, node: &Node) -> bool {
    let is_before =
        |other: &Node| !may_hold(node) || rank(repository, &other.id) < rank(repository, &node.id);
    let others = ready_holders(state, manifest).filter(|other| may_hold(other) && is_before(other));
    others.count() >= state.registry.settings.copies as usize
}

/// What a node's report changes, with the copies that it can give up.
#[must_use]
pub fn report(state: &State, node: &Node, gained: &[String], lost: &[String]) -> Option<Change> {
    let find = |key: &str| {
        let (repository, digest) = key.split_once('@')?;
        Some(state.registry.repositories.get(repository)?.find(digest)?.1)
    };
    let is_wanted = |key: &&String| {
        let repository = key.split('@').next().unwrap_or_default();
        find(key).is_some_and(|it| !it.holders.contains(&node.id) && !is_spare(state, repository, it, node))
    };
    let gained: Vec<String> = gained.iter().filter(is_wanted).cloned().collect();
    let is_held = |key: &&String| find(key).is_some_and(|manifest| manifest.holders.contains(&node.id));
    let lost: Vec<String> = lost.iter().filter(is_held).cloned().collect();
    let held = state.registry.manifests().filter(|(.., manifest)| manifest.holders.contains(&node.id));
    let spare = held.filter(|(repository, _, manifest)| is_spare(state, repository, manifest, node));
    let spare: Vec<String> = spare.map(|(repository, digest, _)| format!("{repository}@{digest}")).collect();
    let is_news = !gained.is_empty() || !lost.is_empty() || !spare.is_empty();
    is_news.then_some(Change::Copies { node: node.id, gained, lost, spare })
}

/// What a node is to have.
#[must_use]
pub fn duties(state: &State, node: &NodeId) -> Duties {
    let pool = pool(state);
    let copies = state.registry.settings.copies as usize;
    let mut duties = Duties::default();
    for (name, repository) in &state.registry.repositories {
        let targets = targets(&pool, name);
        for (digest, manifest) in repository.manifests() {
            if manifest.holders.contains(node) {
                duties.held.push(format!("{name}@{digest}"));
            } else if duties.fetch.len() < MAX_FETCHES && ready_holders(state, manifest).next().is_some() {
                let healthy = ready_holders(state, manifest).filter(|holder| may_hold(holder)).count();
                let free = targets
                    .iter()
                    .filter(|target| !is_full(target) && !manifest.holders.contains(&target.id));
                if free.take(copies.saturating_sub(healthy)).any(|target| target.id == *node) {
                    duties.fetch.push(format!("{name}@{digest}"));
                }
            }
        }
    }
    duties
}

/// The manifests that a node holds and no other ready node does.
#[must_use]
pub fn last_on(state: &State, node: &NodeId) -> BTreeSet<String> {
    let held = state.registry.manifests().filter(|(.., manifest)| manifest.holders.contains(node));
    let last = held.filter(|(.., manifest)| ready_holders(state, manifest).all(|holder| holder.id == *node));
    last.map(|(repository, digest, _)| format!("{repository}@{digest}")).collect()
}
