//! Who is on which network, and which networks a node has to know.

use std::collections::BTreeSet;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use crate::{
    ids::{NetworkId, NodeId, ServiceId, TaskId},
    object::{AttachedContainer, NetworkAddress, Task},
};

/// Stands for what every node has to know of: ports that all of them serve. No network has this id.
pub(crate) const EVERYWHERE: NetworkId = NetworkId::MIN;
/// Stands for all nodes. No node has this id.
const ALL_NODES: NodeId = NodeId::MIN;
/// Stands for the nodes that serve routes. No node has this id.
const ROUTERS: NodeId = NodeId::MAX;

/// Who is on which network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Members {
    /// Tasks and plain containers that have addresses there.
    tasks: RedBlackTreeSetSync<(NetworkId, TaskId)>,
    /// Services whose tasks are, or may return, there.
    services: RedBlackTreeSetSync<(NetworkId, ServiceId)>,
    /// Tasks of a node on a network. Of all nodes: those that a mesh port leads to by it, and the network itself if plain
    /// containers may join.
    nodes: RedBlackTreeMapSync<(NodeId, NetworkId), u32>,
}

/// A task or a plain container, as far as networks are concerned.
pub(crate) struct Member<'a> {
    id: TaskId,
    node: Option<NodeId>,
    addresses: &'a [NetworkAddress],
    has_mesh_ports: bool,
}

impl<'a> From<&'a Task> for Member<'a> {
    fn from(task: &'a Task) -> Self {
        let has_mesh_ports = task.spec.has_mesh_ports();
        Self { id: task.id, node: task.node, addresses: &task.addresses, has_mesh_ports }
    }
}

impl<'a> From<&'a AttachedContainer> for Member<'a> {
    fn from(container: &'a AttachedContainer) -> Self {
        let node = Some(container.node);
        let addresses = container.addresses.as_slice();
        Self { id: container.id, node, addresses, has_mesh_ports: false }
    }
}

impl Member<'_> {
    /// Where it counts as a member, and the networks that a node has to know for it.
    fn places(&self) -> (BTreeSet<NetworkId>, BTreeSet<(NodeId, NetworkId)>) {
        let mut places: BTreeSet<_> = self.addresses.iter().map(|held| held.network).collect();
        let on_node = |node: NodeId| places.iter().map(move |network| (node, *network));
        let mut nodes: BTreeSet<_> = self.node.into_iter().flat_map(on_node).collect();
        if self.has_mesh_ports {
            places.insert(EVERYWHERE);
            nodes.extend(self.addresses.first().map(|first| (ALL_NODES, first.network)));
        }
        (places, nodes)
    }
}

impl Members {
    /// A network that plain containers may join is known to all nodes, or not any more.
    pub(super) fn offer(&mut self, network: NetworkId, is_offered: bool) {
        self.count(ALL_NODES, network, is_offered);
    }

    /// One more service, or one less, has routes that lead to its tasks by this network.
    pub(super) fn route(&mut self, network: NetworkId, is_more: bool) {
        self.count(ROUTERS, network, is_more);
    }

    /// The networks by which routes lead to tasks, beside `ingress`.
    pub(crate) fn of_routers(&self) -> impl Iterator<Item = NetworkId> + use<'_> {
        self.of_node(ROUTERS)
    }

    fn count(&mut self, node: NodeId, network: NetworkId, is_more: bool) {
        let key = (node, network);
        let count = self.nodes.get(&key).copied().unwrap_or(0);
        match if is_more { count + 1 } else { count.saturating_sub(1) } {
            0 => {
                self.nodes.remove_mut(&key);
            }
            count => self.nodes.insert_mut(key, count),
        }
    }

    pub(super) fn join(&mut self, member: &Member<'_>) {
        let (places, nodes) = member.places();
        for network in places {
            self.tasks.insert_mut((network, member.id));
        }
        for (node, network) in nodes {
            self.count(node, network, true);
        }
    }

    pub(super) fn leave(&mut self, member: &Member<'_>) {
        let (places, nodes) = member.places();
        for network in places {
            self.tasks.remove_mut(&(network, member.id));
        }
        for (node, network) in nodes {
            self.count(node, network, false);
        }
    }

    pub(super) fn add_service(&mut self, id: ServiceId, places: impl Iterator<Item = NetworkId>) {
        places.for_each(|network| self.services.insert_mut((network, id)));
    }

    pub(super) fn remove_service(&mut self, id: ServiceId, places: impl Iterator<Item = NetworkId>) {
        for network in places {
            self.services.remove_mut(&(network, id));
        }
    }

    pub(crate) fn tasks(&self, network: NetworkId) -> impl Iterator<Item = TaskId> + use<'_> {
        self.tasks.range((network, TaskId::MIN)..=(network, TaskId::MAX)).map(|(_, task)| *task)
    }

    pub(crate) fn services(&self, network: NetworkId) -> impl Iterator<Item = ServiceId> + use<'_> {
        let range = (network, ServiceId::MIN)..=(network, ServiceId::MAX);
        self.services.range(range).map(|(_, service)| *service)
    }

    /// The networks that tasks of a node are on.
    pub(crate) fn of_node(&self, node: NodeId) -> impl Iterator<Item = NetworkId> + use<'_> {
        let range = (node, NetworkId::MIN)..=(node, NetworkId::MAX);
        self.nodes.range(range).map(|((_, network), _)| *network)
    }

    /// The networks that all nodes know: by which ports that every node serves lead to tasks, and which plain containers
    /// may join.
    pub(crate) fn of_all_nodes(&self) -> impl Iterator<Item = NetworkId> + use<'_> {
        self.of_node(ALL_NODES)
    }
}
