//! Calls that a node makes for the clients of its Docker socket. A node's certificate alone allows none of them: an
//! administrator lists the node in a user's `nodes`, and the calls then count as that user's. Those of a promoted node count
//! as the administrator's: its host has the cluster's keys anyway.

use controller_core::{ADMIN, State, User};
use proto::v1::ErrorReason;
use tonic::Status;
use tonic::metadata::MetadataValue;

const REASON: &str = "roadstead-reason";

/// Refuses a node whose host runs no controller.
pub(crate) fn check_manager(node: &str, state: &State) -> Result<(), Status> {
    match node.parse().ok().and_then(|id| state.node(&id)) {
        Some(node) if node.is_manager => Ok(()),
        _ => Err(Status::permission_denied(
            "a grant does not let a worker change the swarm, its tokens or its managers: run this command on a manager",
        )),
    }
}

/// The id of the user that the node with this id acts as: the administrator if it is promoted, else the user that lists it,
/// else the one that lists all nodes.
pub(crate) fn user_of(node: &str, state: &State) -> Result<String, Status> {
    let Some(known) = node.parse().ok().and_then(|id| state.node(&id)) else {
        return Err(missing(format!("node {node} is no longer in the cluster; join it again")));
    };
    if known.promoted {
        return Ok(ADMIN.to_owned());
    }
    let lists = |entry: &str| state.users().find(|user| user.nodes.iter().any(|one| one == entry));
    if let Some(user) = lists(node).or_else(|| lists(User::ALL_NODES)) {
        return Ok(user.id.to_string());
    }
    let name = &known.name;
    let user = format!("docker-{name}");
    let command = match state.user_by_name(&user) {
        Some(_) => format!("ctl user docker-socket {user} {name}"),
        None => format!("ctl user create {user:.64} --role operator --docker-socket {name}"),
    };
    Err(missing(format!(
        "the Docker socket of node {name} has no access to the cluster; an administrator can grant it: {command}"
    )))
}

fn missing(why: String) -> Status {
    let mut status = Status::permission_denied(why);
    let reason = MetadataValue::from_static(ErrorReason::NodeNotGranted.as_str_name());
    status.metadata_mut().insert(REASON, reason);
    status
}

/// Whether a call was refused because the node has no grant.
pub(crate) fn is_missing(status: &Status) -> bool {
    status.metadata().get(REASON).is_some_and(|reason| reason == ErrorReason::NodeNotGranted.as_str_name())
}
