//! Nodes, as agents described them and as far as the cluster hears of them: read only.

use controller_api::convert;
use controller_core::spec::Constraint;
use controller_core::{Node, State};
use proto::v1;

use crate::Context;

/// Handles `Control/ListNodes`.
pub fn list(context: &Context, constraints: &[String]) -> v1::ListNodesResponse {
    let state = context.store.state();
    let shown =
        |node: &Node| v1::Node { manager: manager(context, &state, node), ..convert::node(&state, node) };
    // One that cannot be read is refused where a service states it.
    let constraints: Vec<_> = constraints.iter().filter_map(|text| Constraint::parse(text).ok()).collect();
    let matching = state.nodes().filter(|node| constraints.iter().all(|constraint| constraint.allows(node)));
    let mut nodes: Vec<_> = matching.map(|node| shown(node)).collect();
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    v1::ListNodesResponse { nodes }
}

/// The controller on a node's host; the leader, if there are several.
fn manager(context: &Context, state: &State, node: &Node) -> Option<v1::ManagerStatus> {
    let status = context.store.status();
    let hosted = state.controllers().filter(|controller| node.hosts(controller));
    let controller = hosted.max_by_key(|controller| status.leader == Some(controller.number))?;
    let is_leader = status.leader == Some(controller.number);
    let members = context.store.group().members;
    let is_active = members.iter().any(|member| member.id == controller.number && member.active);
    Some(v1::ManagerStatus {
        address: controller.address.clone(),
        is_leader,
        is_reachable: (is_leader || status.leading).then_some(is_leader || is_active),
    })
}
