//! `ctl image history`.

use std::process::ExitCode;

use proto::v1::ImageHistoryRequest;
use serde::Serialize;
use serde_json::Value;

use crate::error::CommandError;
use crate::global::Global;
use crate::output::rows::{HistoryRow, short_digest};
use crate::output::shape::{self, Named, Shape};
use crate::output::{self, Row};

/// Show the build history of an image, newest step first
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Do not truncate the output
    #[arg(long)]
    no_trunc: bool,
    /// Print only layer digests
    #[arg(long, short = 'q')]
    quiet: bool,
    /// Print sizes with units (the default); --human=false prints bytes
    #[arg(long, short = 'H', value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value_t = true)]
    #[arg(default_missing_value = "true", action = clap::ArgAction::Set)]
    #[arg(hide_default_value = true, hide_possible_values = true)]
    human: bool,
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
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let request = ImageHistoryRequest { image: args.image, platform: args.platform };
    let lines = super::images(global).await?.image_history(request).await?.into_inner().lines;
    if args.quiet {
        for line in lines.iter().filter(|line| !line.layer.is_empty()) {
            output::line(&if args.no_trunc { line.layer.clone() } else { short_digest(&line.layer) });
        }
        return Ok(ExitCode::SUCCESS);
    }
    let shape = args.format.unwrap_or(Shape::Plain(global.output));
    let rows = lines
        .into_iter()
        .map(|line| InBytes { size: line.size_bytes, row: HistoryRow::of(line, args.no_trunc) });
    match args.human {
        true => shape::print(&shape, &rows.map(|in_bytes| in_bytes.row).collect::<Vec<_>>())?,
        false => shape::print(&shape, &rows.collect::<Vec<_>>())?,
    }
    Ok(ExitCode::SUCCESS)
}

/// A step whose size is shown in bytes.
#[derive(Serialize)]
#[serde(transparent)]
struct InBytes {
    row: HistoryRow,
    #[serde(skip)]
    size: u64,
}

impl Row for InBytes {
    fn headings() -> Vec<&'static str> {
        HistoryRow::headings()
    }

    fn cells(&self) -> Vec<String> {
        let cells = Self::headings().into_iter().zip(self.row.cells());
        cells.map(|(heading, cell)| if heading == "SIZE" { self.size.to_string() } else { cell }).collect()
    }
}

impl Named for InBytes {
    fn fields(&self) -> Vec<(&'static str, &'static str, Value)> {
        let mut fields = self.row.fields();
        fields.retain(|(name, ..)| *name != "Size");
        fields.push(("Size", "SIZE", self.size.to_string().into()));
        fields
    }
}
