//! Calls that a node makes for the clients of its Docker socket. A node's certificate alone allows none of them: an
//! administrator lists the node in a user's `nodes`, and the calls then count as that user's. Those of a promoted node count
//! as the administrator's: its host has the cluster's keys anyway.

use controller_core::{ADMIN, State, User};
use proto::v1::ErrorReason;
use tonic::Status;
use tonic::metadata::MetadataValue;

const REASON: &str = "roadstead-reason";

/// Whether a grant covers a call. Only what Docker's API needs is listed, and nothing that issues credentials or reaches
/// into another node, so a node keeps nothing when its grant is revoked.
pub(super) fn covers(service: &str, method: &str) -> bool {
    let methods: &[&str] = match service {
        "roadstead.v1.Control" => &[
            "GetCluster",
            "CreateService",
            "UpdateService",
            "RemoveService",
            "GetService",
            "ListServices",
            "ServiceLogs",
            "WatchEvents",
            "CreateNetwork",
            "ListNetworks",
            "GetNetwork",
            "RemoveNetwork",
            "ListTasks",
            "ListNodes",
        ],
        "roadstead.v1.Secrets" => &["CreateFile", "UpdateFile", "RemoveFile", "GetFile", "ListFiles"],
        "roadstead.v1.Steer" => &["ListRevisions", "RollBackService", "UpdateNode", "RemoveNode"],
        "roadstead.v1.Swarm" => &["GetSwarm"],
        _ => &[],
    };
    methods.contains(&method)
}

/// Whether a call is one that a node may make only if it is also a manager, because it leads to credentials.
pub(super) fn is_for_managers(service: &str, method: &str) -> bool {
    matches!(
        (service, method),
        ("roadstead.v1.Swarm", "UpdateSwarm" | "ShowJoinTokens" | "SetNodeRole")
            | ("roadstead.v1.KeyLock", "LockKeys" | "ShowUnlockKey")
            | ("roadstead.v1.Controllers", "ListControllers")
    )
}

/// Refuses a node whose host runs no controller.
pub(super) fn check_manager(node: &str, state: &State) -> Result<(), Status> {
    match node.parse().ok().and_then(|id| state.node(&id)) {
        Some(node) if node.is_manager => Ok(()),
        _ => Err(Status::permission_denied(
            "a grant does not let a worker change the swarm, its tokens or its managers: run this command on a manager",
        )),
    }
}

/// The id of the user that the node with this id acts as: the administrator if it is promoted, else the user that lists it,
/// else the one that lists all nodes.
pub(super) fn user_of(node: &str, state: &State) -> Result<String, Status> {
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
pub(super) fn is_missing(status: &Status) -> bool {
    status.metadata().get(REASON).is_some_and(|reason| reason == ErrorReason::NodeNotGranted.as_str_name())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_grant_leads_to_credentials_or_into_other_nodes() {
        for call in [
            "Users/RenewUser",
            "Users/CreateUser",
            "Control/CreateJoinToken",
            "Controllers/Backup",
            "Roots/ReplaceRoot",
            "KeyLock/LockKeys",
            "Swarm/ShowJoinTokens",
            "Swarm/SetNodeRole",
            "Exec/Session",
            "ContainerFiles/ReadFiles",
            "NodeControl/CreateContainer",
        ] {
            let (service, method) = call.split_once('/').unwrap();
            assert!(!covers(&format!("roadstead.v1.{service}"), method), "{call}");
        }
        assert!(covers("roadstead.v1.Control", "CreateService"));
    }
}
