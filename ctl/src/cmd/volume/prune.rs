//! `ctl volume prune`.

use std::io::{BufRead, IsTerminal};
use std::process::ExitCode;

use proto::v1::PruneVolumesRequest;

use crate::error::CommandError;
use crate::global::Global;
use crate::output;

/// Remove unused anonymous volumes
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Remove all unused volumes, including named ones
    #[arg(long, short = 'a')]
    all: bool,
    /// Do not prompt for confirmation
    #[arg(long, short = 'f')]
    force: bool,
}

/// Removes them and prints their names.
///
/// # Errors
/// When nobody can be asked and `--force` is not given, or the agent refuses.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    if !args.force && !confirmed(args.all)? {
        return Ok(ExitCode::SUCCESS);
    }
    let mut client = super::volumes(global).await?;
    let names = client.prune_volumes(PruneVolumesRequest { all: args.all }).await?.into_inner().names;
    names.iter().for_each(|name| output::line(name));
    output::note(&match names.len() {
        0 => "no volume was removed".to_owned(),
        1 => "1 volume was removed".to_owned(),
        many => format!("{many} volumes were removed"),
    });
    Ok(ExitCode::SUCCESS)
}

fn confirmed(all: bool) -> Result<bool, CommandError> {
    let stdin = std::io::stdin();
    if !stdin.is_terminal() {
        return Err(super::usage(
            "cannot ask for confirmation to remove volumes: standard input is not a terminal",
        )
        .hint("use --force to remove them without confirmation"));
    }
    let which = if all { "all volumes" } else { "all anonymous volumes" };
    output::note(&format!(
        "this removes {which} that no container uses, including their data. Continue? [y/N]"
    ));
    let mut answer = String::new();
    let read = stdin.lock().read_line(&mut answer);
    Ok(read.is_ok() && matches!(answer.trim(), "y" | "Y" | "yes"))
}
