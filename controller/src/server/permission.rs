//! The role that each call of people needs. What only looks is for everybody; what is not known here is for
//! administrators, so that a new call is closed until somebody opens it.

use controller_core::UserRole;

use super::forward::{self, BUILDS};

/// How the names of calls begin that only look.
const LOOKS: [&str; 9] = ["Get", "List", "Watch", "Explain", "Plan", "Inspect", "Stat", "Follow", "Resolve"];

/// Calls that look under another name.
const LOOKS_TOO: [&str; 8] = [
    "ServiceLogs",
    "ContainerLogs",
    "TopContainer",
    "ContainerUsage",
    "WaitContainer",
    "ImageHistory",
    "DiskUsage",
    "RenewUser",
];

/// The least role that may make a call.
pub(super) fn needed(service: &str, method: &str) -> UserRole {
    let looks = LOOKS.iter().any(|word| method.starts_with(word)) || LOOKS_TOO.contains(&method);
    match (service, method) {
        // The value of a config, and files of containers, among which are secrets.
        ("roadstead.v1.Secrets", "GetFile") => UserRole::Operator,
        // A plan tells whether a guessed value is the value of a secret.
        ("roadstead.v1.Stacks", "PlanStack") => UserRole::Operator,
        // As removing the volume itself.
        ("roadstead.v1.Stacks", "ForgetStackVolume") => UserRole::Admin,
        ("roadstead.v1.Users", "ListUsers" | "ListAudit") => UserRole::Admin,
        ("roadstead.v1.ContainerFiles", "StatFile" | "ListChanges") => UserRole::Viewer,
        ("roadstead.v1.ContainerFiles", "ReadFiles" | "WriteFiles" | "ExportContainer") => UserRole::Operator,
        // No more than a service with any image can do: a digest names it, so it replaces nothing.
        ("roadstead.v1.Images", "ReceiveImage") => UserRole::Operator,
        // As draining a node. Whatever can lose data, or names a folder of a host, is for administrators.
        ("roadstead.v1.ClusterVolumes", "MoveVolume" | "CancelVolumeMove")
        | ("roadstead.v1.Backups", "PlanBackup" | "BackUp")
        | (
            "roadstead.v1.VolumeData",
            "PlanVolumeMove" | "CreateSnapshot" | "CreateBackup" | "VerifyBackups",
        ) => UserRole::Operator,
        ("roadstead.v1.Alerts", "CreateSilence" | "RemoveSilence" | "TestReceivers") => UserRole::Operator,
        ("roadstead.v1.Dashboard", "CreateLoginLink") => UserRole::Viewer,
        // Only the caller's own.
        ("roadstead.v1.ClusterRegistry", "RevokeRegistryToken") => UserRole::Viewer,
        // As the plan of a deploy.
        ("roadstead.v1.Trust" | "roadstead.v1.ImageTrust", "VerifyImage") => UserRole::Operator,
        // No more than exporting a container of that image.
        ("roadstead.v1.Images", "ReadImageBlob") => UserRole::Operator,
        // The node restricts such a build to what a service may do.
        (BUILDS, "Solve" | "Session" | "Status") => UserRole::Operator,
        // The history of builds has their arguments and logs.
        (BUILDS, _) => UserRole::Admin,
        _ if looks => UserRole::Viewer,
        ("roadstead.v1.Secrets" | "roadstead.v1.Exec" | "roadstead.v1.Stacks", _) => UserRole::Operator,
        ("roadstead.v1.NodeControl", "AttachContainer") => UserRole::Operator,
        ("roadstead.v1.Steer", "RollBackService" | "PromoteService" | "RebalanceService" | "UpdateNode") => {
            UserRole::Operator
        }
        ("roadstead.v1.Control", _) if method.ends_with("Service") || method.ends_with("Network") => {
            UserRole::Operator
        }
        // Among them: containers on hosts, which can be given all of the host.
        _ => UserRole::Admin,
    }
}

/// Whether a call changes something on a node, so that the State does not see it and it is noted by itself.
pub(super) fn is_deed_on_a_node(service: &str, method: &str) -> bool {
    forward::is_of_a_node(service) && needed(service, method) > UserRole::Viewer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn looking_is_for_all_changing_for_operators_and_the_rest_for_administrators() {
        let table = [
            ("Control/ListServices", UserRole::Viewer),
            ("Control/ServiceLogs", UserRole::Viewer),
            ("Control/UpdateService", UserRole::Operator),
            ("Control/RemoveNetwork", UserRole::Operator),
            ("Control/CreateJoinToken", UserRole::Admin),
            ("Control/SomethingNew", UserRole::Admin),
            ("Secrets/ListFiles", UserRole::Viewer),
            ("Secrets/GetFile", UserRole::Operator),
            ("Secrets/UpdateFile", UserRole::Operator),
            ("Steer/PlanService", UserRole::Viewer),
            ("Steer/RollBackService", UserRole::Operator),
            ("Steer/PromoteService", UserRole::Operator),
            ("Steer/RebalanceService", UserRole::Operator),
            ("Steer/RemoveNode", UserRole::Admin),
            ("Users/CreateUser", UserRole::Admin),
            ("Users/ListAudit", UserRole::Admin),
            ("Users/RenewUser", UserRole::Viewer),
            ("NodeControl/ListContainers", UserRole::Viewer),
            ("NodeControl/CreateContainer", UserRole::Admin),
            ("Exec/Session", UserRole::Operator),
            ("ContainerFiles/ReadFiles", UserRole::Operator),
            ("Volumes/RemoveVolume", UserRole::Admin),
            ("Networks/ListNetworks", UserRole::Viewer),
            ("Networks/CreateNetwork", UserRole::Admin),
        ];
        assert_eq!(needed("moby.buildkit.v1.Control", "ListenBuildHistory"), UserRole::Admin);
        for (call, role) in table {
            let (service, method) = call.split_once('/').unwrap();
            assert_eq!(needed(&format!("roadstead.v1.{service}"), method), role, "{call}");
        }
    }
}
