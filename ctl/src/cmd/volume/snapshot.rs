//! `ctl volume snapshot`, `snapshots`, `backup` and `verify`: the earlier states of a cluster volume.

use std::process::ExitCode;

use proto::v1::{
    BackUpRequest, CreateBackupRequest, CreateSnapshotRequest, ListBackupsRequest, ListSnapshotsRequest,
    ListVolumeBackupsRequest, RemoveSnapshotRequest, VerifyBackupsRequest,
};

use super::cluster;
use crate::cmd::backup;
use crate::error::CommandError;
use crate::global::Global;
use crate::output::{self, rows::volume::SnapshotRow};

/// Take a snapshot of a cluster volume, or remove one
#[derive(Debug, clap::Args)]
pub struct Args {
    /// VOLUME@NAME, or a volume alone for a snapshot that is named after the time
    snapshot: String,
    /// Remove the snapshot instead
    #[arg(long)]
    rm: bool,
}

/// One cluster volume.
#[derive(Debug, clap::Args)]
pub struct Name {
    /// Cluster volume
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
    let (volume, mut name) = cluster::split(&args.snapshot);
    let mut node = cluster::holder(global, &volume).await?;
    if args.rm {
        node.remove_snapshot(RemoveSnapshotRequest { volume: volume.clone(), name: name.clone() }).await?;
    } else {
        let taken = node.create_snapshot(CreateSnapshotRequest { volume: volume.clone(), name }).await?;
        name = taken.into_inner().snapshot.unwrap_or_default().name;
    }
    output::line(&format!("{volume}@{name}"));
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
    backup::announce_freezes(global, BackUpRequest { volume: name.clone(), stack: String::new() }).await?;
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
