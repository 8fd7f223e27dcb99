//! `ctl node add --replace`: the new host takes the place of a lost one.

use std::process::ExitCode;

use proto::v1::controllers_client::ControllersClient;
use proto::v1::swarm_client::SwarmClient;
use proto::v1::{ListControllersRequest, LostNode, ReplaceNodeRequest, SetNodeRoleRequest};

use crate::cmd::{self, recovery};
use crate::error::CommandError;
use crate::global::Global;
use crate::output;

/// The node that is replaced.
#[derive(Debug)]
pub(super) struct Replacement {
    node: LostNode,
    /// By the controllers' clock.
    planned_at_ms: u64,
}

async fn replace(global: &Global, node: &str, dry_run: bool) -> Result<LostNode, CommandError> {
    let request = ReplaceNodeRequest { node: node.to_owned(), dry_run };
    Ok(recovery::client(global).await?.replace_node(request).await?.into_inner().node.unwrap_or_default())
}

impl Replacement {
    /// Checks that the node can be replaced, and changes nothing.
    pub(super) async fn plan(global: &Global, node: Option<&str>) -> Result<Option<Self>, CommandError> {
        let Some(node) = node else { return Ok(None) };
        Ok(Some(Self {
            node: replace(global, node, true).await?,
            planned_at_ms: recovery::now_ms(global).await?,
        }))
    }

    pub(super) fn name(&self) -> &str {
        &self.node.name
    }

    /// Why it may be better to wait.
    pub(super) fn warnings(&self) -> Vec<String> {
        recovery::absent_copies(&self.node)
    }

    /// What will happen, in words.
    pub(super) fn steps(&self) -> Vec<String> {
        let role = if self.node.is_manager { ", and make it a manager" } else { "" };
        let mut steps = vec![format!("give it the place of the lost node {}{role}", self.node.name)];
        steps.extend(
            recovery::volume_lines(&self.node, self.planned_at_ms)
                .iter()
                .map(|line| format!("see that {line}")),
        );
        steps
    }

    /// Gives up the old node, so that its name is free.
    pub(super) async fn begin(&self, global: &Global) -> Result<(), CommandError> {
        replace(global, self.name(), false).await.map(drop)
    }

    /// Gives the new node the role of the old one, and waits for its volumes and services.
    pub(super) async fn finish(self, global: &Global) -> Result<ExitCode, CommandError> {
        let name = self.name();
        if self.node.is_manager {
            let request = SetNodeRoleRequest { node: name.to_owned(), manager: true, controller: 0 };
            if let Err(status) = SwarmClient::new(cmd::controller(global).await?).set_node_role(request).await
            {
                let hint =
                    format!("node {name} has joined as a worker; try again with:  ctl node promote {name}");
                return Err(CommandError::from(status).hint(hint));
            }
            output::note(&format!("node {name} is a manager again"));
        }

        let code = recovery::follow(global, self.planned_at_ms).await?;
        if self.node.is_manager && code == ExitCode::SUCCESS {
            warn_of_two_managers(global).await;
        }
        Ok(code)
    }
}

/// A worker that took over from the only manager makes two, once that is replaced.
async fn warn_of_two_managers(global: &Global) {
    let Ok(channel) = cmd::controller(global).await else { return };
    let listed = ControllersClient::new(channel).list_controllers(ListControllersRequest {}).await;

    if listed.is_ok_and(|listed| listed.get_ref().controllers.len() == 2) {
        output::note(
            "the cluster now has two managers, and needs both; promote a third, or make one a worker:  ctl node demote NODE",
        );
    }
}
