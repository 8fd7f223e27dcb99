//! `ctl system`: information about a host, its events and disk usage, and pruning.

mod df;
mod dial;
pub(crate) mod docker;
mod prune;

use std::process::ExitCode;

use super::{events, info};
use crate::error::CommandError;
use crate::global::Global;

/// Show disk usage and remove unused data on this host
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Show the disk usage of images, containers and volumes
    Df(df::Args),
    /// Proxy standard input and output to the Docker API socket; used by `docker -H ssh://HOST`
    DialStdio(dial::Args),
    /// Stream events from a host, or from the whole cluster
    Events(events::Args),
    /// Show system information about a host, including missing features
    Info(info::Args),
    /// Remove stopped containers, unused networks and dangling images
    Prune(prune::Args),
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Df(args) => df::run(global, args).await,
        Command::DialStdio(args) => dial::run(global, args).await,
        Command::Events(args) => events::run(global, args).await,
        Command::Info(args) => info::run(global, args).await,
        Command::Prune(args) => prune::run(global, args).await,
    }
}
