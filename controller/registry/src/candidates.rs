//! Chooses the nodes that ask a registry about the image of a service.

use std::sync::Arc;

use controller_core::image::distribution;
use controller_core::spec::image::CLUSTER;
use controller_core::spec::registry;
use controller_core::{Node, ServiceSpec, State, TaskSpec, schedule};

/// Nodes that are tried when one cannot be asked.
pub(crate) const NODES: usize = 3;

/// The nodes to ask: first the one that will have to fetch the image, so that credentials go no further. Only the
/// holders of a distributed image have all its variants.
pub(crate) fn candidates(state: &State, wanted: &ServiceSpec) -> Vec<Arc<Node>> {
    if registry(&wanted.container.image) == CLUSTER {
        return distribution::holders_first(state).into_iter().cloned().collect();
    }
    let mut spec = TaskSpec { container: wanted.container.clone(), ..TaskSpec::default() };
    spec.container.architectures.clear();
    schedule::candidates(state, &spec).iter().filter_map(|node| state.node(node).cloned()).collect()
}
