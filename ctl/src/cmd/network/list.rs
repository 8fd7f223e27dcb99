//! `ctl network ls`.

use std::process::ExitCode;

use crate::cmd::container::filter::{self, Filter};
use crate::error::CommandError;
use crate::global::Global;
use crate::output::shape::{self, Shape};
use crate::output::{self, rows::NetworkRow};

/// List networks
#[derive(Debug, clap::Args)]
pub struct Args {
    /// List only the networks of the whole cluster, without those of this host
    #[arg(long, conflicts_with = "node")]
    cluster: bool,
    /// Print only IDs
    #[arg(long, short = 'q')]
    quiet: bool,
    /// Do not truncate IDs
    #[arg(long)]
    no_trunc: bool,
    /// Filter by dangling, driver, id, label, name, scope or type (KEY=VALUE)
    #[arg(long, short = 'f', value_name = "KEY=VALUE", value_parser = filter::parse)]
    filter: Vec<Filter>,
    /// Output format: table, json, a Go template with Docker's field names such as '{{.Name}}', or table
    /// TEMPLATE
    #[arg(long, value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
}

/// Lists the networks of this host and of the cluster.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let filters = args.filter.into_iter().map(Into::into).collect();
    let networks = match args.cluster {
        true => super::cluster::list_overlays(global, filters).await?,
        false => super::cluster::list(global, filters).await?,
    };
    let rows: Vec<NetworkRow> =
        networks.iter().map(|network| NetworkRow::new(network, args.no_trunc)).collect();
    if args.quiet {
        rows.iter().for_each(|row| output::line(row.shown_id()));
    } else {
        shape::print(&args.format.unwrap_or(Shape::Plain(global.output)), &rows)?;
    }
    Ok(ExitCode::SUCCESS)
}
