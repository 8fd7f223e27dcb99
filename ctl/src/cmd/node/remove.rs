//! `ctl node rm`.

use std::process::ExitCode;

use proto::v1::RemoveNodeRequest;

use super::data::{self, Leaving};
use super::uninstall;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// Remove nodes that have permanently left the cluster
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Remove nodes even if they are up; their tasks are stopped and rescheduled on other nodes
    #[arg(long, short = 'f')]
    force: bool,
    /// What happens on their hosts.
    #[command(flatten)]
    host: uninstall::Options,
    /// Node names or IDs
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
}

/// Removes them, one after the other.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    if args.host.ssh.is_some() && args.nodes.len() > 1 {
        return Err(CommandError::new(Kind::Usage, "--ssh names one host, so it takes one node"));
    }
    if args.host.uninstall {
        for node in &args.nodes {
            if Box::pin(uninstall::run(global, &args.host, node, args.force)).await? {
                output::line(node);
            }
        }
        return Ok(ExitCode::SUCCESS);
    }
    let mut steer = crate::cmd::steer(global).await?;
    for node in args.nodes {
        data::confirm(global, &node, Leaving::Removal, args.host.yes).await?;
        steer.remove_node(RemoveNodeRequest { node: node.clone(), force: args.force }).await?;
        output::line(&node);
    }
    Ok(ExitCode::SUCCESS)
}
