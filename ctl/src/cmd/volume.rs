//! `ctl volume`: one file per verb, on this host, on a node or in the cluster.

mod adopt;
pub(super) mod cluster;
mod convert;
mod create;
mod export;
mod failover;
mod import;
mod inspect;
mod list;
mod moving;
pub(super) mod prune;
pub(super) mod records;
mod remove;
mod rename;
mod resize;
pub(super) mod restore;
mod snapshot;
mod trash;
pub(super) mod undo;

use std::process::ExitCode;

use proto::v1::GetVolumeRequest;
use proto::v1::volumes_client::VolumesClient;

use super::usage;
use crate::context::Config;
use crate::error::CommandError;
use crate::global::Global;
use crate::output::flag::WithOutputFlag;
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
    /// Remove volumes; those that the cluster manages stay in the trash for a day
    #[command(visible_alias = "remove")]
    Rm(remove::Args),
    /// Remove unused anonymous volumes
    Prune(prune::Args),
    /// List the volumes that were removed or replaced in the last day
    Trash(Scope),
    /// Bring volumes back from the trash
    Undelete(trash::UndeleteArgs),
    /// Delete volumes of the trash for good
    Purge(trash::PurgeArgs),
    /// Give a volume another name
    Rename(rename::Args),
    /// Fill a volume from a tar archive, or from a volume of a Docker host
    Import(import::Args),
    /// Save a volume as a tar archive
    Export(export::Args),
    /// Move a volume and its tasks to another node
    Move(moving::Args),
    /// Hand a volume that only its node knows to the cluster, so that tasks follow it
    Adopt(adopt::Args),
    /// Replace a volume whose node is lost by its newest copy
    Failover(failover::Args),
    /// Grow a volume while it is in use
    Resize(resize::Args),
    /// Give a volume a size and snapshots, or another file system, while it is in use
    Convert(convert::Args),
    /// Take a snapshot of a volume, or list or remove snapshots
    Snapshot(snapshot::Args),
    /// The old spelling of `ctl volume snapshot ls`
    #[command(hide = true)]
    Snapshots(snapshot::ListArgs),
    /// Create a volume with the data of another
    Clone(restore::CloneArgs),
    /// Return a volume to a snapshot
    Restore(restore::Args),
    /// The old spelling of `ctl backup create --volume`
    #[command(hide = true)]
    Backup(snapshot::Name),
    /// The old spelling of `ctl backup verify --volume`
    #[command(hide = true)]
    Verify(snapshot::Name),
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Create(args) => create::run(global, args.0).await,
        Command::Ls(args) => list::run(global, args).await,
        Command::Inspect(args) => inspect::run(global, args).await,
        Command::Rm(args) => remove::run(global, args).await,
        Command::Prune(args) => prune::run(global, args).await,
        Command::Trash(scope) => Box::pin(trash::list(global, scope)).await,
        Command::Undelete(args) => Box::pin(trash::undelete(global, args)).await,
        Command::Purge(args) => Box::pin(trash::purge(global, args)).await,
        Command::Rename(args) => Box::pin(rename::run(global, args)).await,
        Command::Import(args) => Box::pin(import::run(global, args)).await,
        Command::Export(args) => Box::pin(export::run(global, args)).await,
        Command::Move(args) => Box::pin(moving::run(global, args)).await,
        Command::Adopt(args) => Box::pin(adopt::run(global, args)).await,
        Command::Failover(args) => Box::pin(failover::run(global, args)).await,
        Command::Resize(args) => Box::pin(resize::run(global, args)).await,
        Command::Convert(args) => Box::pin(convert::run(global, args)).await,
        Command::Snapshot(args) => Box::pin(snapshot::run(global, args)).await,
        Command::Snapshots(args) => Box::pin(snapshot::list(global, args)).await,
        Command::Clone(args) => Box::pin(restore::clone(global, args)).await,
        Command::Restore(args) => Box::pin(restore::run(global, args)).await,
        Command::Backup(args) => Box::pin(snapshot::back_up(global, args)).await,
        Command::Verify(args) => Box::pin(snapshot::verify(global, args)).await,
    }
}

/// All about one volume.
pub(super) async fn inspect_one(global: &Global, name: &str) -> Result<serde_json::Value, CommandError> {
    let request = GetVolumeRequest { name: name.to_owned() };
    let found = volumes(global).await?.get_volume(request).await?.into_inner().volume.unwrap_or_default();
    Ok(serde_json::to_value(VolumeRow::from(&found)).unwrap_or_default())
}

async fn volumes(global: &Global) -> Result<VolumesClient, CommandError> {
    crate::cmd::host(global).await.map(VolumesClient::new)
}

/// Where a command looks for volumes.
#[derive(Debug, clap::Args)]
pub struct Scope {
    /// Look in the whole cluster (the default on a machine without an agent)
    #[arg(long, conflicts_with = "node")]
    cluster: bool,
}

impl Scope {
    fn is_cluster(&self, global: &Global) -> Result<bool, CommandError> {
        if self.cluster { super::check_no_node(global).map(|()| true) } else { means_cluster(global) }
    }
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

/// Whether nobody would miss a volume, so that a prune may take it.
fn is_dangling(volume: &proto::v1::Volume) -> bool {
    volume.containers.is_empty() && volume.services.is_empty() && !volume.is_set_aside
}

/// `KEY=VALUE`, or a key alone.
pub(super) fn pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    if key.is_empty() {
        return Err(format!("{text:?} is not KEY=VALUE"));
    }
    Ok((key.to_owned(), value.to_owned()))
}
