//! `ctl volume snapshot`, and the old spellings `volume snapshots`, `backup` and `verify`.

use std::process::ExitCode;

use proto::v1::{
    BackUpRequest, CreateBackupRequest, CreateSnapshotRequest, ListBackupsRequest, ListSnapshotsRequest,
    ListVolumeBackupsRequest, RemoveSnapshotRequest, VerifyBackupsRequest,
};

use super::cluster;
use crate::cmd::backup;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, rows::volume::SnapshotRow};

/// Take a snapshot of a volume, or list or remove snapshots
#[derive(Debug, clap::Args)]
#[command(subcommand_negates_reqs = true, disable_help_subcommand = true)]
pub struct Args {
    /// VOLUME@NAME, or a volume alone for a snapshot that is named after the time
    #[arg(required = true)]
    snapshot: Option<String>,
    /// Remove the snapshot instead (snapshot rm)
    #[arg(long)]
    rm: bool,
    #[command(subcommand)]
    command: Option<Command>,
}

// Their arguments are optional, because `ls` or `rm` alone is the name of a volume.
#[derive(Debug, clap::Subcommand)]
enum Command {
    /// List the snapshots of a volume
    #[command(override_usage = "ctl volume snapshot ls [OPTIONS] <VOLUME>")]
    #[command(mut_arg("from", |from| from.requires("volume").hide(true)))]
    #[command(mut_arg("secret", |secret| secret.hide(true)))]
    Ls {
        /// Volume name
        volume: Option<String>,
        #[command(flatten)]
        place: super::restore::Place,
    },
    /// Remove snapshots
    #[command(override_usage = "ctl volume snapshot rm [OPTIONS] <VOLUME@NAME>...")]
    Rm {
        /// Snapshots, as `snapshot ls` shows them
        #[arg(value_name = "VOLUME@NAME")]
        snapshots: Vec<String>,
    },
}

/// One volume.
#[derive(Debug, clap::Args)]
pub struct Name {
    /// Volume name
    name: String,
}

/// List the snapshots and backups of a volume
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Volume name
    name: String,
    #[command(flatten)]
    place: super::restore::Place,
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let take_of = async |volume: &str, hint: &str| {
        take(global, volume).await.map_err(|error| match error.kind {
            Kind::NotFound => CommandError::new(error.kind, error.message).hint(hint),
            _ => error,
        })
    };
    match (args.snapshot, args.command, args.rm) {
        (Some(snapshot), None, false) => take(global, &snapshot).await,
        (Some(snapshot), None, true) => remove(global, &[snapshot]).await,
        (None, Some(Command::Ls { volume: None, .. }), false) => {
            take_of("ls", "to list snapshots, name their volume:  ctl volume snapshot ls VOLUME").await
        }
        (None, Some(Command::Ls { volume: Some(name), place }), false) => {
            list(global, ListArgs { name, place }).await
        }
        (None, Some(Command::Rm { snapshots }), false) if snapshots.is_empty() => {
            take_of("rm", "to remove a snapshot, name it:  ctl volume snapshot rm VOLUME@NAME").await
        }
        (None, Some(Command::Rm { snapshots }), false) => remove(global, &snapshots).await,
        _ => Err(super::usage("expected VOLUME[@NAME], ls VOLUME or rm VOLUME@NAME")),
    }
}

async fn take(global: &Global, snapshot: &str) -> Result<ExitCode, CommandError> {
    let (volume, name) = cluster::split(snapshot);
    let mut node = cluster::holder(global, &volume).await?;
    let taken = node.create_snapshot(CreateSnapshotRequest { volume: volume.clone(), name }).await?;
    output::line(&format!("{volume}@{}", taken.into_inner().snapshot.unwrap_or_default().name));
    Ok(ExitCode::SUCCESS)
}

async fn remove(global: &Global, snapshots: &[String]) -> Result<ExitCode, CommandError> {
    for snapshot in snapshots {
        let (volume, name) = cluster::split(snapshot);
        let mut node = cluster::holder(global, &volume).await?;
        node.remove_snapshot(RemoveSnapshotRequest { volume, name }).await?;
        output::line(snapshot);
    }
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn list(
    global: &Global,
    ListArgs { name, place }: ListArgs,
) -> Result<ExitCode, CommandError> {
    let origin = place.origin(&name);
    let known = cluster::known(global).await?.into_iter().find(|volume| volume.name == name);
    let Some(volume) = known.filter(|volume| volume.is_node_ready && origin.repository.is_empty()) else {
        let mut client = backup::client(global).await?;
        let found = match origin.repository.is_empty() {
            true => client.list_volume_backups(ListVolumeBackupsRequest { volume: name.clone() }).await?,
            false => client.search_backups(origin).await?,
        };
        let rows: Vec<_> =
            found.get_ref().backups.iter().map(|backup| SnapshotRow::new(&name, "backup", backup)).collect();
        output::list(global.output, &rows);
        return Ok(ExitCode::SUCCESS);
    };
    let mut node = cluster::data(global, &volume.node).await?;
    let snapshots =
        node.list_snapshots(ListSnapshotsRequest { volume: name.clone() }).await?.into_inner().snapshots;
    let mut rows: Vec<_> =
        snapshots.iter().map(|snapshot| SnapshotRow::new(&name, "snapshot", snapshot)).collect();
    if !volume.repository.is_empty() {
        let backups = match node.list_backups(ListBackupsRequest { volume: name.clone() }).await {
            // Before its first backup there is a repository only if an earlier volume has left one.
            Err(_) if volume.backup_at_ms == 0 => Vec::new(),
            listed => listed?.into_inner().backups,
        };
        rows.extend(backups.iter().map(|backup| SnapshotRow::new(&name, "backup", backup)));
    }
    output::list(global.output, &rows);
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn back_up(global: &Global, Name { name }: Name) -> Result<ExitCode, CommandError> {
    backup::create::announce_freezes(global, BackUpRequest { volume: name.clone(), stack: String::new() })
        .await?;
    let made = cluster::holder(global, &name)
        .await?
        .create_backup(CreateBackupRequest { volume: name.clone() })
        .await?;
    output::line(&format!("{name}@{}", made.into_inner().backup.unwrap_or_default().name));
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn verify(global: &Global, Name { name }: Name) -> Result<ExitCode, CommandError> {
    cluster::holder(global, &name)
        .await?
        .verify_backups(VerifyBackupsRequest { volume: name.clone() })
        .await?;
    output::line(&name);
    Ok(ExitCode::SUCCESS)
}
