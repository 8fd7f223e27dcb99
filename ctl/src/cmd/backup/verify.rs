//! `ctl backup verify`.

use clap::builder::NonEmptyStringValueParser;
use proto::v1::{ClusterVolume, VerifyBackupsRequest, VerifyStateBackupsRequest};

use super::selection::{Selection, check_backed_up};
use super::{list, start};
use crate::cmd::volume::cluster;
use crate::cmd::volume::restore::Place;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;
use crate::output::rows::backup::{STATE, Scope, VerifiedRow, is_backed_up};

/// Check that all data of the backups is intact, or that a stack starts from it
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    selection: Selection,
    /// Instead, restore this stack's latest backup into a preview, wait until its services are healthy, and remove it
    #[arg(long, value_name = "STACK", value_parser = NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["stack", "volume", "state_only"])]
    start: Option<String>,
    /// Have the cluster do that at this interval, such as 7d; `off` ends it
    #[arg(long, value_name = "DURATION|off", requires = "start", value_parser = start::interval)]
    #[arg(conflicts_with_all = ["stack", "volume", "state_only"])]
    every: Option<u64>,
}

pub(super) async fn run(global: &Global, args: Args) -> Result<(), CommandError> {
    match (&args.start, args.every) {
        (Some(stack), Some(seconds)) => start::schedule(global, stack, seconds).await,
        (Some(stack), None) => start::run(global, stack).await,
        (None, _) => read_all(global, args.selection).await,
    }
}

async fn read_all(global: &Global, selection: Selection) -> Result<(), CommandError> {
    let scope = selection.scope();
    let volumes = selection.volumes(global).await?;
    let status = super::policy(global).await?;

    let mut rows = Vec::new();
    if selection.has_state(global, &status).await? {
        match verify_state(global).await {
            Err(error) if error.kind == Kind::Denied && selection.state_only => return Err(error),
            outcome => rows.push(VerifiedRow::new(STATE.to_owned(), outcome)),
        }
    } else {
        check_backed_up(&scope, &volumes)?;
    }
    // One at a time: each reads a whole repository, beside the services that run.
    for volume in volumes.iter().filter(|volume| is_backed_up(volume)) {
        match verify_volume(global, volume).await {
            Err(error) if error.kind == Kind::Denied && scope != Scope::Cluster => return Err(error),
            outcome => rows.push(VerifiedRow::new(format!("volume {}", volume.name), outcome)),
        }
    }
    output::list(global.output, &rows);

    let mut left_out = Vec::new();
    if scope == Scope::Cluster && !selection.state_only {
        left_out.extend(status.unprotected.iter().map(|title| format!("{title} has no backups")));
        if !status.error.is_empty() {
            left_out.push(format!("the last backup of the cluster is incomplete: {}", status.error));
        }
    } else {
        let unprotected = volumes.iter().filter(|volume| !is_backed_up(volume));
        left_out.extend(unprotected.map(|volume| format!("volume {} has no backups", volume.name)));
    }
    output::warnings(&left_out);

    let failed = rows.iter().filter(|row| row.error.is_some()).count();
    if failed == 0 {
        return Ok(());
    }
    Err(CommandError::new(Kind::NotConverged, format!("{failed} of {} checks failed", rows.len())).hint(
        format!("do as each failure says, then check again:  ctl {}", scope.command("verify").join(" ")),
    ))
}

/// Returns the number of backups that were read.
async fn verify_state(global: &Global) -> Result<usize, CommandError> {
    let mut client = super::client(global).await?;
    let backups = list::of_state(client.clone()).await?;
    if !backups.is_empty() {
        client.verify_state_backups(VerifyStateBackupsRequest {}).await?;
    }
    Ok(backups.len())
}

/// Returns the number of backups that were read.
async fn verify_volume(global: &Global, volume: &ClusterVolume) -> Result<usize, CommandError> {
    let client = super::client(global).await?;
    let backups = list::of_volume(client, &volume.name, Some(volume), &Place::default()).await?;
    if !backups.is_empty() {
        let request = VerifyBackupsRequest { volume: volume.name.clone() };
        cluster::data(global, &volume.node).await?.verify_backups(request).await?;
    }
    Ok(backups.len())
}
