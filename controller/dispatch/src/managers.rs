//! What a node is told about the controllers and its own role. It must hear of a new controller at once: the ones that it
//! knows may be the next to leave.

use controller_core::{NodeId, State};
use proto::v1;

pub(crate) fn for_node(state: &State, node: &NodeId) -> v1::Managers {
    let controllers = state.controllers().map(|controller| v1::ManagerAddress {
        number: controller.number,
        address: controller.address.clone(),
        node_id: controller.node.map(|node| node.to_string()).unwrap_or_default(),
    });
    v1::Managers {
        is_promoted: state.node(node).is_some_and(|node| node.promoted),
        controllers: controllers.collect(),
        last_controller: state.last_controller(),
        data_port: state.cluster().map_or(0, |cluster| cluster.swarm.networks.data_port),
    }
}
