//! `ctl backup`: one destination and schedule for the cluster's state, images and volumes.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ctl_client::input;
use proto::v1::backups_client::BackupsClient;
use proto::v1::{
    BackUpRequest, BackupPolicy, ChangeBackupPasswordRequest, FileValue, GetBackupPolicyRequest,
    SetBackupPolicyRequest, VolumeBackup,
};
use serde_json::json;

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::rows::volume::SnapshotRow;
use crate::output::{self, time};

const MAX_MESSAGE: usize = 64 << 20;
/// More than the controllers take, so that they refuse a larger file.
const MAX_SECRET_BYTES: u64 = 1 << 20;

/// Back up the whole cluster: its state, images and volumes
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Back up the cluster on a schedule, or change that
    Enable(EnableArgs),
    /// Make no more backups of the cluster; those that exist stay
    Disable,
    /// Back up the cluster now
    Create,
    /// Show the schedule, the last backup, and what has none
    Status,
    /// Change the password of the cluster's backups, or of a volume's
    Password(PasswordArgs),
}

/// Back up the cluster on a schedule, or change that
#[derive(Debug, clap::Args)]
pub struct EnableArgs {
    /// s3:URL/BUCKET, or a folder that all nodes mount
    destination: String,
    /// File with RESTIC_PASSWORD and the keys of the store; keep a copy outside the cluster
    #[arg(long, value_name = "FILE")]
    secret_file: PathBuf,
    /// Time between two backups
    #[arg(long, value_name = "DURATION", default_value = "1d")]
    every: String,
    /// Time of day, such as 03:00
    #[arg(long, value_name = "HH:MM")]
    at: Option<String>,
    /// Time zone of --at, such as Europe/Berlin
    #[arg(long, value_name = "ZONE", default_value = "UTC")]
    time_zone: String,
    /// A number of backups, or a time such as 30d, 6m (months) or 1y; by default all are kept
    #[arg(long, value_name = "COUNT|TIME")]
    keep: Option<String>,
}

/// Change the password of the cluster's backups, or of a volume's
#[derive(Debug, clap::Args)]
pub struct PasswordArgs {
    /// File with the new password alone
    file: PathBuf,
    /// Change that of this volume's x-backup, and of all others with the same secret
    #[arg(long, value_name = "VOLUME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    volume: Option<String>,
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Enable(args) => Box::pin(enable(global, args)).await?,
        Command::Disable => {
            _ = client(global).await?.set_backup_policy(SetBackupPolicyRequest::default()).await?;
        }
        Command::Create => {
            Box::pin(create(global, BackUpRequest::default())).await?;
            output::note("the cluster's state, images and volumes are backed up");
        }
        Command::Status => status(global).await?,
        Command::Password(args) => change_password(global, args).await?,
    }
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn client(global: &Global) -> Result<BackupsClient, CommandError> {
    Ok(BackupsClient::new(super::controller(global).await?).max_decoding_message_size(MAX_MESSAGE))
}

fn read(path: &Path) -> Result<Vec<u8>, CommandError> {
    input::read(path, MAX_SECRET_BYTES).map_err(|error| {
        CommandError::new(Kind::Environment, format!("cannot read {}: {error}", path.display()))
    })
}

async fn enable(global: &Global, args: EnableArgs) -> Result<(), CommandError> {
    let policy = BackupPolicy {
        to: args.destination,
        every: args.every,
        keep: args.keep.unwrap_or_default(),
        at: args.at.unwrap_or_default(),
        time_zone: args.time_zone,
    };
    let secret = Some(FileValue { data: read(&args.secret_file)? });
    client(global).await?.set_backup_policy(SetBackupPolicyRequest { policy: Some(policy), secret }).await?;
    announce_freezes(global, BackUpRequest::default()).await?;
    status(global).await
}

/// Warns of the services that a backup would freeze for long. Older controllers cannot tell.
pub(super) async fn announce_freezes(global: &Global, request: BackUpRequest) -> Result<(), CommandError> {
    if let Ok(plan) = client(global).await?.plan_backup(request).await {
        output::warnings(&plan.into_inner().warnings);
    }
    Ok(())
}

pub(super) async fn create(global: &Global, request: BackUpRequest) -> Result<(), CommandError> {
    announce_freezes(global, request.clone()).await?;
    let made = client(global).await?.back_up(request).await?.into_inner();
    output::warnings(&made.warnings);
    print(global, &made.backups);
    Ok(())
}

pub(super) fn print(global: &Global, backups: &[VolumeBackup]) {
    let row = |one: &VolumeBackup| {
        let backup = one.backup.as_ref()?;
        Some(SnapshotRow::new(
            &one.volume,
            if backup.created_at_ms == 0 { "snapshot" } else { "backup" },
            backup,
        ))
    };
    output::list(global.output, &backups.iter().filter_map(row).collect::<Vec<_>>());
}

async fn status(global: &Global) -> Result<(), CommandError> {
    let status = client(global).await?.get_backup_policy(GetBackupPolicyRequest {}).await?.into_inner();
    let [last, next] = [status.last_at_ms, status.next_at_ms].map(|ms| (ms != 0).then(|| time::rfc3339(ms)));
    let mut lines = match &status.policy {
        None => vec![
            "the cluster is not backed up:  ctl backup enable s3:URL/BUCKET --secret-file FILE".to_owned(),
        ],
        Some(BackupPolicy { to, every, keep, at, time_zone }) => vec![
            format!("destination:  {to}"),
            format!(
                "every:        {every}{}",
                if at.is_empty() { String::new() } else { format!(", at {at} {time_zone}") }
            ),
            format!("keep:         {}", if keep.is_empty() { "all" } else { keep }),
            format!(
                "last backup:  {}",
                last.as_deref().unwrap_or("none yet; make one now with `ctl backup create`")
            ),
            format!("next backup:  {}", next.as_deref().unwrap_or_default()),
        ],
    };
    lines.extend((!status.error.is_empty()).then(|| format!("incomplete:   {}", status.error)));
    lines.extend(status.unprotected.iter().map(|title| format!("no backups:   {title}")));
    let policy = status.policy.map(|it| json!({ "destination": it.to, "every": it.every, "at": it.at, "time_zone": it.time_zone, "keep": it.keep }));
    let value = json!({ "policy": policy, "last_backup_at": last, "next_backup_at": next, "error": status.error, "unprotected": status.unprotected });
    output::result(global.output, &lines.join("\n"), &value);
    Ok(())
}

async fn change_password(global: &Global, args: PasswordArgs) -> Result<(), CommandError> {
    let data = read(&args.file)?;
    let data = data.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&data).trim_ascii_end().to_vec();
    if data.starts_with(b"RESTIC_PASSWORD=") {
        return Err(CommandError::new(
            Kind::Usage,
            format!("{} must have the password alone, without RESTIC_PASSWORD=", args.file.display()),
        ));
    }
    let request = ChangeBackupPasswordRequest {
        volume: args.volume.unwrap_or_default(),
        password: Some(FileValue { data }),
    };
    let changed = client(global).await?.change_backup_password(request).await?.into_inner();
    changed.repositories.iter().for_each(|repository| output::line(repository));
    output::note(&match changed.secret.as_str() {
        "" => "put the new password into your copy of the secret file; earlier backups of the state need the old one too".to_owned(),
        secret => format!("secret {secret} has the new password; put it into its file before the next deploy"),
    });
    match changed.warnings.is_empty() {
        true => Ok(()),
        false => Err(CommandError::new(Kind::NotConverged, changed.warnings.join("; "))
            .hint("remove its key with `restic key remove`")),
    }
}
