//! Which nodes can have the image of a service from each other: those that run it, or are about to. Told to a node with
//! tasks that it may have to fetch an image for. An image that was distributed to the cluster is in no registry, and the State
//! does not say who has it: for those, other ready nodes are named too.

use std::collections::{BTreeMap, BTreeSet};

use crate::assign::{Assignment, SentTasks};
use crate::ids::{NodeId, ServiceId};
use crate::object::{Task, TaskSpec, TaskState};
use crate::spec::image::CLUSTER;
use crate::state::State;

/// Nodes that are named for one service. All nodes are told of the same ones, so more of them share less evenly, but
/// each asks the registry no more often.
const MAX_PEERS: usize = 32;
/// Nodes that are named for an image of the cluster; an agent asks no more than these.
pub(crate) const MAX_CLUSTER_PEERS: usize = 64;
/// Tasks whose peers one message names again. Agents remember the others.
const MAX_REPEATED: usize = 32;
/// Tasks of one service that are looked at, history included.
const LOOKED_AT: usize = 1024;

/// A node that can be asked for an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImagePeer {
    /// The node.
    pub node: NodeId,
    /// host:port of its Node API.
    pub address: String,
    /// Whether it has the image for certain: a task was prepared from it.
    pub has_image: bool,
}

/// The nodes for the services of `new` tasks that are still to be prepared, and again for some such tasks of `set`. A service
/// whose image no other node has or wants is left out.
#[must_use]
pub fn image_peers(
    state: &State,
    own: &NodeId,
    sent: &SentTasks,
    new: &[Assignment],
) -> BTreeMap<ServiceId, Vec<ImagePeer>> {
    let mut found = BTreeMap::new();
    for task in sent.pulling(MAX_REPEATED, new).filter_map(|id| state.task(id)) {
        found.entry(task.service).or_insert_with(|| of_service(state, task));
    }
    found.retain(|_, peers| peers.iter().any(|peer| peer.node != *own));
    found
}

/// The ready nodes to ask for an image whose registry fails: first those that have or had a task with its digest.
#[must_use]
pub fn with_digest(state: &State, digest: &str) -> Vec<ImagePeer> {
    let tasks = state.tasks.values().filter(|task| task.spec.digest.as_deref() == Some(digest));
    let likely: BTreeSet<NodeId> = tasks.filter_map(|task| task.node).collect();
    let mut nodes: Vec<_> = state.nodes().filter(|node| node.is_ready()).collect();
    nodes.sort_by_key(|node| (!likely.contains(&node.id), node.joined_at));
    nodes.into_iter().take(MAX_CLUSTER_PEERS).map(|node| ImagePeer::from(&**node)).collect()
}

impl From<&crate::object::Node> for ImagePeer {
    fn from(node: &crate::object::Node) -> Self {
        Self { node: node.id, address: node.description.address.clone(), has_image: false }
    }
}

/// In the order of slots, which is the same for whoever asks.
fn of_service(state: &State, like: &Task) -> Vec<ImagePeer> {
    // What the name stood for, where that is known: a moved tag is another image.
    let image = |spec: &TaskSpec| (spec.container.image.clone(), spec.digest.clone());
    let wanted = image(&like.spec);
    let tasks = state.tasks_of_service(&like.service).take(LOOKED_AT);
    let tasks: Vec<_> = tasks.filter(|task| task.is_wanted() && image(&task.spec) == wanted).collect();
    let prepared = tasks.iter().filter(|task| task.state >= TaskState::Ready);
    let having: BTreeSet<NodeId> = prepared.filter_map(|task| task.node).collect();
    let mut named = BTreeSet::new();
    let nodes = tasks.iter().filter_map(|task| task.node).filter(|node| named.insert(*node));
    let ready = nodes.filter_map(|id| state.node(&id)).filter(|node| node.is_ready());
    let peer = |node: &std::sync::Arc<crate::object::Node>| ImagePeer {
        node: node.id,
        address: node.description.address.clone(),
        has_image: having.contains(&node.id),
    };
    let mut peers: Vec<_> = ready.take(MAX_PEERS).map(peer).collect();
    if crate::spec::registry(&like.spec.container.image) == CLUSTER
        || like.spec.container.archive_images().next().is_some()
    {
        // `ctl` stores images on the nodes that joined first.
        let is_new = |id: &NodeId| peers.iter().all(|peer| peer.node != *id);
        let mut others: Vec<_> = state.nodes().filter(|node| node.is_ready() && is_new(&node.id)).collect();
        others.sort_by_key(|node| (node.joined_at, node.id));
        others.truncate(MAX_CLUSTER_PEERS - peers.len());
        peers.extend(others.into_iter().map(peer));
    }
    peers
}
