//! `ctl builder`: builds and their cache.

use std::process::ExitCode;

use proto::v1::builds_client::BuildsClient;
use proto::v1::{CachedBuildStep, ListBuildCacheRequest, PruneBuildCacheRequest};
use serde::Serialize;

use super::container::filter::{self, Filter};
use super::image;
use crate::cmd::service::spec::size;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::moment;
use crate::output::{self, Row, time};

/// Manage the build cache
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Build an image from a Dockerfile (image build)
    Build(Box<image::BuildArgs>),
    /// List cached build steps and their disk usage
    Du,
    /// Remove cached build steps and free the disk space that only they use
    Prune(PruneArgs),
}

/// Which cached steps to remove.
#[derive(Debug, clap::Args)]
pub struct PruneArgs {
    /// Remove only steps that no build has used for this long, such as 24h
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    unused_for: Option<u64>,
    /// Remove only steps that no build has used since a time: until=24h, or until=TIMESTAMP
    #[arg(long, value_name = "KEY=VALUE", value_parser = filter::parse)]
    filter: Vec<Filter>,
    /// Keep up to this much of the most recent cache
    #[arg(long, visible_alias = "keep-storage", alias = "reserved-space", value_name = "SIZE", value_parser = size)]
    keep: Option<u64>,
    /// Accepted for Docker's sake: all steps that no build is using are removed anyway
    #[arg(long, short, hide = true)]
    all: bool,
    /// Accepted for Docker's sake: there is no prompt
    #[arg(long, short, hide = true)]
    force: bool,
}

impl PruneArgs {
    /// The request for the steps that match every condition.
    fn request(&self, now_ms: u64) -> Result<PruneBuildCacheRequest, CommandError> {
        let mut unused_seconds = self.unused_for.unwrap_or_default();
        for filter in &self.filter {
            if !matches!(filter.key.as_str(), "until" | "unused-for") {
                let text = format!("the build cache cannot be pruned by {:?}; expected until", filter.key);
                return Err(
                    CommandError::new(Kind::Usage, text).hint("to limit its size, use --keep-storage")
                );
            }
            let age_ms = now_ms.saturating_sub(filter.time_ms(now_ms)?);
            unused_seconds = unused_seconds.max(age_ms.div_ceil(1000));
        }
        Ok(PruneBuildCacheRequest { unused_seconds, keep_bytes: self.keep.unwrap_or_default() })
    }
}

fn seconds(text: &str) -> Result<u64, String> {
    moment::age(text).map(|age| age.as_secs())
}

/// A cached build step.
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
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    let client = async || super::host(global).await.map(BuildsClient::new);
    let steps = match command {
        Command::Build(args) => return Box::pin(image::run(global, image::Command::Build(args))).await,
        Command::Du => client().await?.list_build_cache(ListBuildCacheRequest {}).await?,
        Command::Prune(args) => {
            let request = args.request(time::now_ms())?;
            client().await?.prune_build_cache(request).await?
        }
    };
    let steps: Vec<StepRow> = steps.into_inner().steps.into_iter().map(StepRow::from).collect();
    output::list(global.output, &steps);
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: PruneArgs,
    }

    fn request(flags: &str) -> Result<PruneBuildCacheRequest, CommandError> {
        Line::parse_from(format!("prune {flags}").split(' ')).args.request(1_700_000_000_500)
    }

    #[test]
    fn the_strictest_age_decides() {
        for (flags, seconds) in [
            ("-af", 0),
            ("--filter until=24h", 86_400),
            ("--filter until=1699999990", 11),
            ("--filter until=2h --filter unused-for=1h", 7200),
            ("--filter until=1h --unused-for 3h", 10_800),
        ] {
            assert_eq!(request(flags).unwrap().unused_seconds, seconds, "{flags}");
        }
        assert_eq!(request("--keep-storage 2g").unwrap().keep_bytes, 2 << 30);
    }

    #[test]
    fn a_filter_that_cannot_be_honoured_is_refused() {
        for filter in ["type=exec.cachemount", "label=a", "until=soon", "until="] {
            assert_eq!(request(&format!("--filter {filter}")).unwrap_err().kind, Kind::Usage, "{filter}");
        }
    }
}
