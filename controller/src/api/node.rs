//! Nodes, as agents described them and as far as the cluster hears of them: read only.

use controller_core::spec::Constraint;
use controller_core::{Node, State};
use proto::v1;

use crate::context::Context;
use crate::convert;
use crate::error::ApiError;

pub(super) fn list(context: &Context, constraints: &[String]) -> v1::ListNodesResponse {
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

/// A node by name, id or id prefix.
pub(super) fn find<'a>(state: &'a State, name: &str) -> Result<&'a Node, ApiError> {
    let by_id = || {
        let by_prefix = || super::by_id_prefix(state.nodes(), name, |node| node.id.as_str());
        name.parse().ok().and_then(|id| state.node(&id)).or_else(by_prefix)
    };
    let node = state.node_by_name(name).or_else(by_id);
    node.map(AsRef::as_ref).ok_or_else(|| ApiError::unknown(state, "node", name))
}
