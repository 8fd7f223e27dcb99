//! `ctl container ls`.

use std::process::ExitCode;

use proto::v1::ListContainersRequest;

use super::filter::{self, Filter};
use crate::error::CommandError;
use crate::global::Global;
use crate::output;
use crate::output::rows::{ContainerRow, SizedContainerRow};
use crate::output::shape::{self, Shape};

/// List containers
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Include containers that are not running
    #[arg(long, short = 'a')]
    all: bool,
    /// Print only IDs
    #[arg(long, short = 'q')]
    quiet: bool,
    /// Show only this many of the newest containers, running or not
    #[arg(long, short = 'n', value_name = "COUNT", value_parser = count, default_value = "0")]
    #[arg(hide_default_value = true)]
    last: u32,
    /// Show only the newest container, running or not
    #[arg(long, short = 'l', conflicts_with = "last")]
    latest: bool,
    /// Show the size of each container's writable layer (scans every file)
    #[arg(long, short = 's')]
    size: bool,
    /// Do not truncate IDs and commands
    #[arg(long)]
    no_trunc: bool,
    /// Filter by name, id, label, status, ancestor, publish, volume, health and more (KEY=VALUE)
    #[arg(long, short = 'f', value_name = "KEY=VALUE", value_parser = filter::parse)]
    filter: Vec<Filter>,
    /// Output format: table, json, a Go template with Docker's field names such as '{{.ID}} {{.Names}}', or
    /// table TEMPLATE
    #[arg(long, value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
}

impl Args {
    /// Whether it prints the usual table, and not something that a script has asked for.
    pub(in crate::cmd) fn is_for_people(&self) -> bool {
        !self.quiet && self.format.is_none()
    }
}

fn count(text: &str) -> Result<u32, String> {
    text.parse().map_err(|_| format!("{text:?} is not a number of containers"))
}

/// Lists the containers of this host, the newest first.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut agent = crate::cmd::agent(global).await?;
    let request = ListContainersRequest {
        all: args.all,
        filters: args.filter.into_iter().map(Into::into).collect(),
        last: if args.latest { 1 } else { args.last },
        size: args.size,
    };
    let mut containers = agent.list_containers(request).await?.into_inner().containers;
    containers.reverse();
    let rows = containers.iter().map(|container| ContainerRow::new(container, args.no_trunc));
    let shape = args.format.unwrap_or(Shape::Plain(global.output));
    if args.quiet {
        rows.for_each(|row| output::line(row.id()));
    } else if args.size {
        shape::print(&shape, &rows.map(SizedContainerRow).collect::<Vec<_>>())?;
    } else {
        shape::print(&shape, &rows.collect::<Vec<_>>())?;
    }
    Ok(ExitCode::SUCCESS)
}
