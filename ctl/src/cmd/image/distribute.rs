//! `ctl image distribute`.

use std::process::ExitCode;

use ctl_client::ship;

use crate::client;
use crate::error::CommandError;
use crate::global::Global;
use crate::output::build::Style;
use crate::output::{self, Format};

/// Send an image to the cluster, and print the reference that services can use without a registry
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Image name or ID
    image: String,
    /// How many nodes keep it in all: with 2, two nodes have the data; other nodes get it from them when they need it
    #[arg(long, value_name = "NUMBER", default_value_t = ship::DEFAULT_COPIES)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    copies: u16,
}

/// Distributes it and prints its reference.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let client = client::with_progress(global, Style::Auto);
    let sent = ship::distribute(&client, &args.image, args.copies.into()).await?;
    match global.output {
        Format::Table => output::line(&sent.reference),
        Format::Json => output::json(&sent),
    }
    Ok(ExitCode::SUCCESS)
}
