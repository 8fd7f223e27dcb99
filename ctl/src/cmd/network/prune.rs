//! `ctl network prune`.

use std::process::ExitCode;

use proto::v1::PruneNetworksRequest;

use crate::cmd::container::filter::{self, Filter};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Format};
use crate::terminal;

/// Remove all unused networks
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Do not prompt for confirmation
    #[arg(long, short = 'f')]
    force: bool,
    /// Filter by minimum age (until=24h), by label (label=KEY[=VALUE]) or by missing label (label!=...)
    #[arg(long, value_name = "KEY=VALUE", value_parser = filter::parse)]
    filter: Vec<Filter>,
}

/// Removes them and prints their names.
///
/// # Errors
/// When nobody can be asked and `--force` is not given.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let filters = filter::for_agent(args.filter)?;
    if !args.force && !terminal::confirm("Remove all unused networks?")? {
        output::note("nothing was removed");
        return Ok(ExitCode::from(Kind::Internal.exit_code()));
    }
    let request = PruneNetworksRequest { filters };
    let names = super::cluster::host(global).await?.prune_networks(request).await?.into_inner().names;
    match global.output {
        Format::Json => output::json(&serde_json::json!({ "networks": names })),
        Format::Table => {
            names.iter().for_each(|name| output::line(name));
            output::note(&format!("{} networks removed", names.len()));
        }
    }
    Ok(ExitCode::SUCCESS)
}
