//! `ctl builder`: steps of builds whose results are kept, so that the next build need not do them again.

use std::process::ExitCode;

use proto::v1::builds_client::BuildsClient;
use proto::v1::{CachedBuildStep, ListBuildCacheRequest, PruneBuildCacheRequest};
use serde::Serialize;

use crate::cmd::service::spec::size;
use crate::error::CommandError;
use crate::global::Global;
use crate::moment;
use crate::output::{self, Row, time};

/// Manage the build cache
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List cached build steps and their disk usage
    Du,
    /// Remove cached build steps and free the disk space that only they use
    Prune(PruneArgs),
}

/// Which steps are forgotten.
#[derive(Debug, clap::Args)]
pub struct PruneArgs {
    /// Remove only steps that no build has used for this long, such as 24h
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    unused_for: Option<u64>,
    /// Keep up to this much of the most recent cache
    #[arg(long, value_name = "SIZE", value_parser = size)]
    keep: Option<u64>,
    /// Accepted for Docker's sake: all steps that no build is using are removed anyway
    #[arg(long, short, hide = true)]
    all: bool,
    /// Accepted for Docker's sake: there is no prompt
    #[arg(long, short, hide = true)]
    force: bool,
}

fn seconds(text: &str) -> Result<u64, String> {
    moment::age(text).map(|age| age.as_secs())
}

/// One of them.
#[derive(Debug, Serialize)]
struct StepRow {
    id: String,
    step: String,
    size_bytes: u64,
    used_at_ms: u64,
    uses: u64,
}

impl Row for StepRow {
    fn headings() -> Vec<&'static str> {
        vec!["ID", "STEP", "SIZE", "USED", "USES"]
    }

    fn cells(&self) -> Vec<String> {
        let step: String = self.step.chars().take(60).collect();
        let used = time::age(self.used_at_ms, time::now_ms());
        vec![self.id.clone(), step, output::rows::bytes(self.size_bytes), used, self.uses.to_string()]
    }
}

impl From<CachedBuildStep> for StepRow {
    fn from(step: CachedBuildStep) -> Self {
        let CachedBuildStep { id, step, size_bytes, used_at_ms, uses, .. } = step;
        Self { id, step, size_bytes, used_at_ms, uses }
    }
}

/// Performs the command.
///
/// # Errors
/// When the agent can't be asked.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    let mut client = BuildsClient::new(super::host(global).await?);
    let steps = match command {
        Command::Du => client.list_build_cache(ListBuildCacheRequest {}).await?,
        Command::Prune(args) => {
            let unused_seconds = args.unused_for.unwrap_or_default();
            let keep_bytes = args.keep.unwrap_or_default();
            client.prune_build_cache(PruneBuildCacheRequest { unused_seconds, keep_bytes }).await?
        }
    };
    let steps: Vec<StepRow> = steps.into_inner().steps.into_iter().map(StepRow::from).collect();
    output::list(global.output, &steps);
    Ok(ExitCode::SUCCESS)
}
