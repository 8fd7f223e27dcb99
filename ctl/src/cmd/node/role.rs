//! `ctl node promote` and `demote`: a manager is a node whose agent also runs a controller.

use std::process::ExitCode;

use proto::v1::swarm_client::SwarmClient;
use proto::v1::{ListNodesRequest, SetNodeRoleRequest};

use crate::error::CommandError;
use crate::global::Global;
use crate::output;

/// What a node is in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Role {
    /// Run tasks
    Worker,
    /// Run tasks and a controller
    Manager,
}

/// Changes the nodes one after the other, and prints their names.
pub(super) async fn run(global: &Global, names: &[String], role: Role) -> Result<ExitCode, CommandError> {
    let mut control = crate::cmd::control(global).await?;
    let nodes = control.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes;
    for name in names {
        // IDs come before names: a node can name itself after the ID of another.
        let node = nodes.iter().find(|node| node.id == *name).or_else(|| super::find(&nodes, name));
        // An empty word begins every ID.
        let node = node.filter(|_| !name.is_empty());
        set(global, node.map_or(name, |node| &node.id), role).await?;
        output::line(node.map_or(name, |node| &node.name));
    }
    Ok(ExitCode::SUCCESS)
}

/// Waits until the node's controller has joined or left. A node that has the role already stays as it is.
pub(super) async fn set(global: &Global, node: &str, role: Role) -> Result<(), CommandError> {
    let request = SetNodeRoleRequest { node: node.to_owned(), manager: role == Role::Manager, controller: 0 };
    SwarmClient::new(crate::cmd::controller(global).await?).set_node_role(request).await?;
    Ok(())
}
