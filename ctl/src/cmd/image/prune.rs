//! `ctl image prune`.

use std::process::ExitCode;

use proto::v1::{PruneImagesRequest, PruneImagesResponse};

use crate::cmd::container::filter::{self, Filter};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Format, rows};
use crate::terminal;

/// Remove dangling images: untagged images that no container uses
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Remove all unused images, including tagged ones
    #[arg(long, short = 'a')]
    all: bool,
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
    for key in ["before", "since"] {
        if args.filter.iter().filter(|filter| filter.key == key).count() > 1 {
            return Err(CommandError::new(Kind::Usage, format!("the filter {key} can be given only once")));
        }
    }
    let filters = filter::for_agent(args.filter)?;
    let question = match args.all {
        true => "Remove all images that no container uses?",
        false => "Remove all dangling images (untagged and unused)?",
    };
    if !args.force && !terminal::confirm(question)? {
        output::note("nothing was removed");
        return Ok(ExitCode::from(Kind::Internal.exit_code()));
    }
    let request = PruneImagesRequest { all: args.all, filters };
    let pruned = super::images(global).await?.prune_images(request).await?.into_inner();
    match global.output {
        Format::Json => output::json(&as_json(&pruned)),
        Format::Table => {
            super::remove::show(&pruned.untagged, &pruned.deleted);
            let count = pruned.deleted.len();
            output::note(&format!("{count} images removed, {} freed", rows::bytes(pruned.bytes)));
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// What was pruned, for programs.
pub(in crate::cmd) fn as_json(pruned: &PruneImagesResponse) -> serde_json::Value {
    serde_json::json!({"untagged": pruned.untagged, "deleted": pruned.deleted, "bytes": pruned.bytes})
}
