//! `ctl network`: one file per verb. Networks are a host's own, or the cluster's: those of the driver overlay.

mod addresses;
pub(crate) mod cluster;
mod connect;
mod create;
mod disconnect;
mod inspect;
mod list;
mod prune;
mod remove;

use std::process::ExitCode;

use crate::error::CommandError;
use crate::global::Global;
use crate::output::flag::WithOutputFlag;
use crate::output::rows::NetworkRow;

/// Manage the networks of this host and of the cluster
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a network
    Create(WithOutputFlag<create::Args>),
    /// List networks
    #[command(visible_alias = "list")]
    Ls(list::Args),
    /// Show details of networks as JSON
    Inspect(inspect::Args),
    /// Remove networks
    #[command(visible_alias = "remove")]
    Rm(remove::Args),
    /// Remove all unused networks
    Prune(prune::Args),
    /// Connect a container to a network
    Connect(Box<connect::Args>),
    /// Disconnect a container from a network
    Disconnect(disconnect::Args),
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Create(args) => create::run(global, args.0).await,
        Command::Ls(args) => list::run(global, args).await,
        Command::Inspect(args) => inspect::run(global, args).await,
        Command::Rm(args) => remove::run(global, args).await,
        Command::Prune(args) => prune::run(global, args).await,
        Command::Connect(args) => connect::run(global, *args).await,
        Command::Disconnect(args) => disconnect::run(global, args).await,
    }
}

/// All about one network.
pub(super) async fn inspect_one(global: &Global, name: &str) -> Result<serde_json::Value, CommandError> {
    let row = NetworkRow::new(&cluster::get(global, name).await?, true);
    Ok(serde_json::to_value(row).unwrap_or_default())
}
