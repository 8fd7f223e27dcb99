//! Builds of users who are no administrators. The node restricts them, and is told here whose they are.

use controller_core::access::rule;
use controller_core::{Node, User, UserRole, generation};
use http::{HeaderMap, HeaderValue};
use tonic::Status;

/// The agent's builder knows these names too.
const OPERATOR: &str = "roadstead-operator";
const HOST_NETWORK: &str = "roadstead-operator-host-network";
const IMAGES: &str = "roadstead-operator-images";
/// The first generation of agents that restricts a build. An older one would run it as an administrator's.
const GENERATION: u32 = 11;

/// Refuses a node that the user may not build on, or names the user in the call's headers.
pub(super) fn restrict(user: Option<&User>, node: &Node, headers: &mut HeaderMap) -> Result<(), Status> {
    headers.remove(HOST_NETWORK);
    let Some(user) = user.filter(|user| user.role < UserRole::Admin) else { return Ok(()) };
    let name = &node.name;
    let needed = if user.stacks.is_some() { generation::TEAMS } else { GENERATION };
    if node.description.agent_generation < needed {
        return Err(Status::permission_denied(format!(
            "building on node {name} needs the role admin until its agent is upgraded"
        )));
    }
    if !rule::allows_node(user, node) {
        return Err(Status::permission_denied(format!(
            "user {} may not use node {name}; choose another one with --node",
            user.name
        )));
    }
    let id =
        HeaderValue::try_from(user.id.to_string()).map_err(|error| Status::internal(error.to_string()))?;
    headers.insert(OPERATOR, id);
    if user.role_in("").is_none() {
        let images = user
            .allowed
            .iter()
            .filter_map(|rule| rule.strip_prefix("image="))
            .chain([controller_api::access::DEMO_IMAGE]);
        headers.insert(
            IMAGES,
            Vec::from_iter(images).join(",").try_into().unwrap_or(HeaderValue::from_static("")),
        );
    }
    if user.has_rule("network=host") {
        headers.insert(HOST_NETWORK, HeaderValue::from_static("1"));
    }
    Ok(())
}
