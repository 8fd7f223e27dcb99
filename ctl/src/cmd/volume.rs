//! `ctl volume`: one file per verb, on this host or on a node.

mod create;
mod inspect;
mod list;
pub(super) mod prune;
pub(super) mod records;
mod remove;

use std::process::ExitCode;

use proto::v1::GetVolumeRequest;
use proto::v1::volumes_client::VolumesClient;

use crate::cli::output_flag::WithOutputFlag;
use crate::client::Host;
use crate::context::Config;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::rows::VolumeRow;

/// Manage volumes
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a volume
    Create(WithOutputFlag<create::Args>),
    /// List volumes
    #[command(visible_alias = "list")]
    Ls(list::Args),
    /// Show details of volumes as JSON
    Inspect(inspect::Args),
    /// Remove volumes and their data
    #[command(visible_alias = "remove")]
    Rm(remove::Args),
    /// Remove unused anonymous volumes
    Prune(prune::Args),
}

/// Performs the command.
///
/// # Errors
/// Whatever it says to the user.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Create(args) => create::run(global, args.0).await,
        Command::Ls(args) => list::run(global, args).await,
        Command::Inspect(args) => inspect::run(global, args).await,
        Command::Rm(args) => remove::run(global, args).await,
        Command::Prune(args) => prune::run(global, args).await,
    }
}

/// All about one volume.
///
/// # Errors
/// When there is none of this name.
pub(super) async fn inspect_one(global: &Global, name: &str) -> Result<serde_json::Value, CommandError> {
    let request = GetVolumeRequest { name: name.to_owned() };
    let found = volumes(global).await?.get_volume(request).await?.into_inner().volume.unwrap_or_default();
    Ok(serde_json::to_value(VolumeRow::from(&found)).unwrap_or_default())
}

async fn volumes(global: &Global) -> Result<VolumesClient<Host>, CommandError> {
    crate::cmd::host(global).await.map(VolumesClient::new)
}

/// Whether no host is named, and this machine has no agent in the selected context: then the cluster is meant.
fn means_cluster(global: &Global) -> Result<bool, CommandError> {
    if global.node.is_some() || global.agent_socket.is_some() {
        return Ok(false);
    }
    let config = Config::known()?;
    let context = global.context.as_deref();
    Ok(config.ssh(context)?.is_none() && config.agent(context).is_err())
}

/// `KEY=VALUE`, or a key alone.
pub(super) fn pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    if key.is_empty() {
        return Err(format!("{text:?} is not KEY=VALUE"));
    }
    Ok((key.to_owned(), value.to_owned()))
}

/// A wrong command line.
fn usage(message: impl Into<String>) -> CommandError {
    CommandError::new(Kind::Usage, message)
}
