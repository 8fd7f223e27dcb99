//! `ctl network inspect`.

use std::process::ExitCode;

use crate::error::CommandError;
use crate::global::Global;
use crate::output::rows::NetworkRow;
use crate::output::shape::{self, Shape};

/// Show details of networks as JSON
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Network names or IDs
    #[arg(required = true)]
    networks: Vec<String>,
    /// Output format: json, or a Go template applied to each network, such as '{{range
    /// .IPAM.Config}}{{.Subnet}}{{end}}'
    #[arg(long, short = 'f', value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
    /// Accepted for Docker's sake: the services on a cluster network are always shown
    #[arg(long, short = 'v', hide = true)]
    verbose: bool,
}

/// Prints each network.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut rows = Vec::new();
    for network in args.networks {
        rows.push(NetworkRow::new(&super::cluster::get(global, &network).await?, true));
    }
    shape::documents(args.format.as_ref(), &rows)?;
    Ok(ExitCode::SUCCESS)
}
