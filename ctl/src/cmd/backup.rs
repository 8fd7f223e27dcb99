//! `ctl backup`: creates, lists, restores and verifies the backups of the cluster, a stack or a volume.

pub(super) mod create;
mod list;
mod restore;
mod schedule;
mod selection;
mod start;
mod start_over;
mod verify;

use std::process::ExitCode;

use proto::v1::backups_client::BackupsClient;
use proto::v1::{GetBackupPolicyRequest, GetBackupPolicyResponse, VolumeBackup};

use self::selection::Selection;
use super::volume::restore::Place;
use crate::error::CommandError;
use crate::global::Global;
use crate::output;
use crate::output::rows::backup::BackupRow;
use crate::output::rows::volume::SnapshotRow;

const MAX_MESSAGE: usize = 64 << 20;
/// The command that gives a cluster a destination for its backups.
const ENABLE: &str = "ctl backup enable s3:URL/BUCKET --secret-file FILE";

/// Back up and restore the cluster, a stack or a volume
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Back up the cluster, a stack or a volume now
    Create(create::Args),
    /// List the backups of the cluster, a stack or a volume
    #[command(visible_alias = "list")]
    Ls(list::Args),
    /// Return volumes to their backups; shows a plan and asks first
    Restore(restore::Args),
    /// Check that all data of the backups is intact, or that a stack starts from it
    Verify(verify::Args),
    /// Back up the cluster on a schedule, or change that
    Enable(schedule::EnableArgs),
    /// Make no more backups of the cluster; those that exist stay
    Disable,
    /// Show the schedule, the last backup, and what has none
    Status,
    /// Change the password of the cluster's backups, or of a volume's
    Password(schedule::PasswordArgs),
    StartOver(start_over::Args),
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Create(args) => Box::pin(create::run(global, args)).await?,
        Command::Ls(args) => Box::pin(list::run(global, args)).await?,
        Command::Restore(args) => Box::pin(restore::run(global, args)).await?,
        Command::Verify(args) => Box::pin(verify::run(global, args)).await?,
        Command::Enable(args) => Box::pin(schedule::enable(global, args)).await?,
        Command::Disable => Box::pin(schedule::disable(global)).await?,
        Command::Status => Box::pin(schedule::status(global)).await?,
        Command::Password(args) => Box::pin(schedule::change_password(global, args)).await?,
        Command::StartOver(args) => Box::pin(start_over::run(global, args)).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// The backups of the state and of all volumes, newest first. Fails if some cannot be listed.
pub(super) async fn of_cluster(global: &Global) -> Result<Vec<BackupRow>, CommandError> {
    let mut listing = list::find(global, &Selection::default(), &Place::default()).await?;
    let rows = std::mem::take(&mut listing.rows);
    listing.check_complete()?;
    Ok(rows)
}

pub(super) async fn client(global: &Global) -> Result<BackupsClient, CommandError> {
    Ok(BackupsClient::new(super::controller(global).await?).max_decoding_message_size(MAX_MESSAGE))
}

async fn policy(global: &Global) -> Result<GetBackupPolicyResponse, CommandError> {
    Ok(client(global).await?.get_backup_policy(GetBackupPolicyRequest {}).await?.into_inner())
}

/// Prints the backups that were made or restored. One without a time is a snapshot.
pub(super) fn print(global: &Global, backups: &[VolumeBackup]) {
    let mut rows = Vec::new();
    for VolumeBackup { volume, backup } in backups {
        if let Some(backup) = backup {
            let kind = if backup.created_at_ms == 0 { "snapshot" } else { "backup" };
            rows.push(SnapshotRow::new(volume, kind, backup));
        }
    }
    output::list(global.output, &rows);
}
