//! `ctl backup enable`, `disable`, `status` and `password`: the destination and schedule of the cluster's backups.

use std::path::{Path, PathBuf};

use ctl_client::input;
use proto::v1::{
    BackUpRequest, BackupPolicy, ChangeBackupPasswordRequest, FileValue, GetBackupPolicyResponse,
    SetBackupPolicyRequest,
};
use serde_json::json;

use super::{client, create, start};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::rows::backup::start::StartCheckRow;
use crate::output::{self, time};

/// More than the controllers take, so that they refuse a larger file.
const MAX_SECRET_BYTES: u64 = 1 << 20;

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
    /// A number of backups, or a time such as 30d, 6mo or 1y; by default all are kept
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

fn read(path: &Path) -> Result<Vec<u8>, CommandError> {
    input::read(path, MAX_SECRET_BYTES).map_err(|error| {
        CommandError::new(Kind::Environment, format!("cannot read {}: {error}", path.display()))
    })
}

pub(super) async fn enable(global: &Global, args: EnableArgs) -> Result<(), CommandError> {
    let policy = BackupPolicy {
        to: args.destination,
        every: args.every,
        keep: args.keep.unwrap_or_default(),
        at: args.at.unwrap_or_default(),
        time_zone: args.time_zone,
    };
    let secret = Some(FileValue { data: read(&args.secret_file)? });
    let request = SetBackupPolicyRequest { policy: Some(policy), secret };
    let answer = client(global).await?.set_backup_policy(request).await?.into_inner();
    output::warnings(&answer.warnings);

    create::announce_freezes(global, BackUpRequest::default()).await?;
    status(global).await
}

pub(super) async fn disable(global: &Global) -> Result<(), CommandError> {
    client(global).await?.set_backup_policy(SetBackupPolicyRequest::default()).await?;
    Ok(())
}

pub(super) async fn status(global: &Global) -> Result<(), CommandError> {
    let status = super::policy(global).await?;
    let policy = status.policy.as_ref().map(|policy| {
        json!({
            "destination": policy.to,
            "every": policy.every,
            "at": policy.at,
            "time_zone": policy.time_zone,
            "keep": policy.keep,
        })
    });
    let checks = Vec::from_iter(start::list(global, "").await?.iter().map(StartCheckRow::from));
    let value = json!({
        "start_checks": checks,
        "policy": policy,
        "last_backup_at": moment(status.last_at_ms),
        "next_backup_at": moment(status.next_at_ms),
        "error": status.error,
        "unprotected": status.unprotected,
        "outdated": status.outdated,
        "problems": status.problems,
        "is_held": status.is_held,
    });

    let mut lines = status_lines(&status);
    for summary in checks.iter().filter_map(StartCheckRow::summary) {
        lines.push(format!("start check:  {summary}"));
    }
    output::result_lines(global.output, &lines, &value);
    Ok(())
}

fn moment(ms: u64) -> Option<String> {
    (ms != 0).then(|| time::rfc3339(ms))
}

fn status_lines(status: &GetBackupPolicyResponse) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(policy) = &status.policy {
        let mut every = policy.every.clone();
        if !policy.at.is_empty() {
            every = format!("{every}, at {} {}", policy.at, policy.time_zone);
        }
        let keep = if policy.keep.is_empty() { "all" } else { &policy.keep };
        let last = moment(status.last_at_ms);
        let last = last.as_deref().unwrap_or("none yet; make one now with `ctl backup create`");

        lines.push(format!("destination:  {}", policy.to));
        lines.push(format!("every:        {every}"));
        lines.push(format!("keep:         {keep}"));
        if status.lacks_state {
            lines.push(format!("last attempt: {last}; it failed, and `ctl backup ls` lists what exists"));
        } else {
            lines.push(format!("last backup:  {last}"));
        }
        if status.is_held {
            lines.push("next backup:  none during a recovery or a rehearsal; see `ctl status`".to_owned());
        } else {
            lines.push(format!("next backup:  {}", time::rfc3339(status.next_at_ms)));
        }
    } else {
        lines.push(format!("the cluster is not backed up:  {}", super::ENABLE));
    }

    if !status.error.is_empty() {
        lines.push(format!("incomplete:   {}", status.error));
    }
    for problem in &status.problems {
        lines.push(format!("problem:      {problem}"));
    }
    for title in &status.outdated {
        lines.push(format!("unsaved:      {title}"));
    }
    for title in &status.unprotected {
        lines.push(format!("no backups:   {title}"));
    }
    lines
}

pub(super) async fn change_password(global: &Global, args: PasswordArgs) -> Result<(), CommandError> {
    let data = read(&args.file)?;
    let data = data.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&data).trim_ascii_end().to_vec();
    if data.starts_with(b"RESTIC_PASSWORD=") {
        return Err(CommandError::new(
            Kind::Usage,
            format!("{} must have the password alone, without RESTIC_PASSWORD=", args.file.display()),
        ));
    }

    if data.iter().any(|byte| b"\"'#".contains(byte)) {
        output::warnings(&[
            "each quote and # in that file is a part of the password; in a secret file, it needs \
                            quotes of the other kind around it"
                .to_owned(),
        ]);
    }

    let request = ChangeBackupPasswordRequest {
        volume: args.volume.unwrap_or_default(),
        password: Some(FileValue { data }),
    };
    let changed = client(global).await?.change_backup_password(request).await?.into_inner();

    for repository in &changed.repositories {
        output::line(repository);
    }
    output::warnings(&changed.left_out);
    output::note(&match changed.secret.as_str() {
        "" => "put the new password into your copy of the secret file; earlier backups of the state need the old one too".to_owned(),
        secret => format!("secret {secret} has the new password; put it into its file before the next deploy"),
    });

    if changed.warnings.is_empty() {
        return Ok(());
    }
    Err(CommandError::new(Kind::NotConverged, changed.warnings.join("; "))
        .hint("remove its key with `restic key remove`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_has_a_line_for_each_fact() {
        let policy = BackupPolicy {
            to: "/store".into(),
            every: "1d".into(),
            at: "03:00".into(),
            time_zone: "UTC".into(),
            ..Default::default()
        };
        let status = GetBackupPolicyResponse {
            policy: Some(policy),
            unprotected: vec!["path /srv".into()],
            ..Default::default()
        };

        let lines = status_lines(&status);
        assert_eq!(
            lines[..3],
            ["destination:  /store", "every:        1d, at 03:00 UTC", "keep:         all"]
        );
        assert_eq!(lines[5..], ["no backups:   path /srv"]);
    }
}
