//! `ctl backup create`.

use std::path::PathBuf;

use proto::v1::BackUpRequest;
use serde_json::json;

use super::client;
use super::selection::Selection;
use crate::cmd::cluster::backup as state_file;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;
use crate::output::rows::backup::Scope;

/// Back up the cluster, a stack or a volume now
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    selection: Selection,
    /// With --state-only: the file to write, or a directory in which to create a timestamped file
    #[arg(long, value_name = "PATH", requires_all = ["state_only", "passphrase_file"])]
    #[arg(conflicts_with_all = ["stack", "volume"])]
    file: Option<PathBuf>,
    /// With --file: a file with the passphrase; the backup cannot be restored without it
    #[arg(long, value_name = "FILE", requires = "file")]
    passphrase_file: Option<PathBuf>,
    /// With --file: keep only this many of the newest backups in the directory
    #[arg(long, value_name = "COUNT", requires = "file", value_parser = clap::value_parser!(u16).range(1..))]
    keep: Option<u16>,
}

pub(super) async fn run(global: &Global, args: Args) -> Result<(), CommandError> {
    match (args.selection.state_only, args.file, args.passphrase_file) {
        (true, Some(file), Some(passphrase_file)) => {
            let written =
                state_file::run(global, state_file::Args { file, keep: args.keep, passphrase_file }).await?;
            let file = written.display().to_string();
            output::result(global.output, &file, &json!({ "file": file }));
            output::note("this file has no volume and no image; `ctl backup create` backs up all");
            Ok(())
        }
        (false, None, None) => back_up_selection(global, &args.selection).await,
        // In the cluster's destination, a state without its volumes would pass for a complete backup.
        _ => Err(CommandError::new(Kind::Usage, "a backup of the state alone is written to a file")
            .hint("ctl backup create --state-only --file PATH --passphrase-file FILE")),
    }
}

async fn back_up_selection(global: &Global, selection: &Selection) -> Result<(), CommandError> {
    let scope = selection.scope();
    if matches!(scope, Scope::Volume(_)) {
        super::selection::check_backed_up(&scope, &selection.volumes(global).await?)?;
    }

    back_up(global, scope.back_up_request()).await?;
    if scope == Scope::Cluster {
        output::note("the cluster's state, images and volumes are backed up");
    }
    Ok(())
}

/// Makes the backups, and prints them.
pub(in crate::cmd) async fn back_up(global: &Global, request: BackUpRequest) -> Result<(), CommandError> {
    announce_freezes(global, request.clone()).await?;
    let made = client(global).await?.back_up(request).await?.into_inner();

    output::warnings(&made.warnings);
    super::print(global, &made.backups);
    Ok(())
}

/// Warns of the services that a backup would freeze for long. Older controllers cannot tell.
pub(in crate::cmd) async fn announce_freezes(
    global: &Global,
    request: BackUpRequest,
) -> Result<(), CommandError> {
    if let Ok(plan) = client(global).await?.plan_backup(request).await {
        output::warnings(&plan.into_inner().warnings);
    }
    Ok(())
}
