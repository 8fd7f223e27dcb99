//! `ctl container prune`.

use std::process::ExitCode;

use super::filter::{self, Filter};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, rows};
use crate::terminal;

/// Remove all stopped containers
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Do not prompt for confirmation
    #[arg(long, short = 'f')]
    force: bool,
    /// Filter by minimum age (until=24h), by label (label=KEY[=VALUE]) or by missing label (label!=...)
    #[arg(long, value_name = "KEY=VALUE", value_parser = filter::parse)]
    filter: Vec<Filter>,
}

/// Removes them and says what that freed.
///
/// # Errors
/// When nobody can be asked and `--force` is not given.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let request = filter::prune_containers(&args.filter)?;
    if !args.force && !terminal::confirm("Remove all stopped containers?")? {
        output::note("nothing was removed");
        return Ok(ExitCode::from(Kind::Internal.exit_code()));
    }
    let mut agent = crate::cmd::agent(global).await?;
    let pruned = agent.prune_containers(request).await?.into_inner();
    match global.output {
        output::Format::Json => output::json(&serde_json::json!({
            "containers": pruned.containers,
            "bytes": pruned.bytes,
            "failures": pruned.failures,
        })),
        output::Format::Table => {
            pruned.containers.iter().for_each(|id| output::line(id));
            output::note(&format!(
                "{} containers removed, {} freed",
                pruned.containers.len(),
                rows::bytes(pruned.bytes)
            ));
        }
    }
    for failure in &pruned.failures {
        output::fail(&CommandError::internal(failure.clone()));
    }
    let ok = pruned.failures.is_empty();
    Ok(if ok { ExitCode::SUCCESS } else { ExitCode::from(Kind::Internal.exit_code()) })
}
