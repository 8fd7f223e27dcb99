//! `ctl system`: what a host's disk holds, and making room on it.

mod df;
pub(crate) mod docker;
mod prune;

use std::process::ExitCode;

use crate::cli::Global;
use crate::error::CommandError;

/// The disk of this host
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Show what images, containers and volumes take of the disk
    Df(df::Args),
    /// Pass standard input and output on to the socket for Docker's clients; `docker -H ssh://HOST` runs it
    DialStdio,
    /// Remove what is not used
    Prune(prune::Args),
}

/// Performs the command.
///
/// # Errors
/// Whatever it says to the user.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Df(args) => df::run(global, args).await,
        Command::DialStdio => docker::dial(global).await,
        Command::Prune(args) => prune::run(global, args).await,
    }
}
