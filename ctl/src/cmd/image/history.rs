//! `ctl image history`.

use std::process::ExitCode;

use proto::v1::ImageHistoryRequest;

use crate::error::CommandError;
use crate::global::Global;
use crate::output;
use crate::output::rows::{HistoryRow, short_digest};
use crate::output::shape::{self, Shape};

/// Show the build history of an image, newest step first
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Do not truncate the output
    #[arg(long)]
    no_trunc: bool,
    /// Print only layer digests
    #[arg(long, short = 'q')]
    quiet: bool,
    /// Show the history for this platform instead of the host's
    #[arg(long, value_name = "PLATFORM", default_value = "", hide_default_value = true)]
    platform: String,
    /// Output format: table, json, a Go template with Docker's field names such as '{{.CreatedBy}}', or table
    /// TEMPLATE
    #[arg(long, value_name = "FORMAT", value_parser = shape::shape, conflicts_with = "quiet")]
    format: Option<Shape>,
    /// Image name or ID
    image: String,
}

/// Prints the steps.
///
/// # Errors
/// When there is no such image.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let request = ImageHistoryRequest { image: args.image, platform: args.platform };
    let lines = super::images(global).await?.image_history(request).await?.into_inner().lines;
    if args.quiet {
        for line in lines.iter().filter(|line| !line.layer.is_empty()) {
            output::line(&if args.no_trunc { line.layer.clone() } else { short_digest(&line.layer) });
        }
        return Ok(ExitCode::SUCCESS);
    }
    let rows: Vec<HistoryRow> = lines.into_iter().map(|line| HistoryRow::of(line, args.no_trunc)).collect();
    match &args.format {
        Some(shape) => shape::print(shape, &rows)?,
        None => output::list(global.output, &rows),
    }
    Ok(ExitCode::SUCCESS)
}
