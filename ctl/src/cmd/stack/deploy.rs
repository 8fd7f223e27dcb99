//! `ctl deploy`, `ctl stack plan` and `ctl stack diff`.

use std::process::ExitCode;
use std::time::Duration;

use container_spec::{ParseError, notation};
use ctl_client::deploy::{self, Options, PreviewOptions, ResolveImage};
use ctl_client::{Client, Project, watch};

use super::change::{self, RolloutFlags};
use super::project::{self, Files, Name};
use super::{replace, show};
use crate::client;
use crate::error::CommandError;
use crate::global::Global;
use crate::output::build::Style;

/// The exit code of `ctl stack diff` when the cluster differs from the file.
const DIFFERS: u8 = 10;

/// What to deploy
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Source {
    /// The Compose files.
    #[command(flatten)]
    pub(super) files: Files,
    /// Build the images; that is the default, and what has not changed comes from the cache
    #[arg(long, conflicts_with = "no_build")]
    build: bool,
    /// Do not build; use the images that were built before
    #[arg(long)]
    no_build: bool,
    /// Store your local registry credentials with the services, so that nodes can pull their images
    #[arg(long)]
    with_registry_auth: bool,
    /// Query registries to resolve tags to digests: for all services, those whose image changed, or none (default: always; for `up`: changed)
    #[arg(long, value_name = "WHEN", value_parser = ["always", "changed", "never"])]
    resolve_image: Option<String>,
    /// The same as --resolve-image never
    #[arg(long, conflicts_with = "resolve_image")]
    no_resolve_image: bool,
    /// How a preview is deployed.
    #[command(flatten)]
    previews: PreviewFlags,
    /// With --data-from, restore that stack's backups instead of cloning it: the latest, or the newest until a time such as 2027-01-01T03:00:00Z or an age such as 2h
    #[arg(long, value_name = "TIME", requires = "data_from", value_parser = backup_time)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "latest")]
    from_backup: Option<u64>,
    /// Remove the preview with its data this long after this deploy (default: 3d)
    #[arg(long, value_name = "DURATION", requires = "preview", value_parser = seconds)]
    ttl: Option<u32>,
}

/// The options that previews have both by hand and for pull requests
#[derive(Debug, Clone, clap::Args)]
#[group(requires = "preview")]
pub(super) struct PreviewFlags {
    /// Start a preview's new volumes as clones of this stack's
    #[arg(long, value_name = "STACK")]
    pub(super) data_from: Option<String>,
    /// Put a preview's hosts directly below this domain (default: LABEL.HOST for each host of the file)
    #[arg(long, value_name = "DOMAIN")]
    pub(super) preview_domain: Option<String>,
    /// The most previews of one stack (default: 5)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) max_previews: Option<u32>,
}

/// A duration of at least a second.
pub(super) fn seconds(text: &str) -> Result<u32, ParseError> {
    let seconds = u32::try_from(notation::duration(text)?.as_secs()).unwrap_or(u32::MAX);
    Some(seconds).filter(|seconds| *seconds > 0).ok_or_else(|| "expected at least 1s".into())
}

/// Milliseconds since 1970, and 0 for the latest backup.
fn backup_time(text: &str) -> Result<u64, String> {
    if text == "latest" {
        return Ok(0);
    }
    Ok((crate::moment::when(text)? / 1_000_000).max(1))
}

impl Source {
    /// `by_default` says when tags are resolved, unless an option does.
    pub(super) fn options(&self, by_default: ResolveImage) -> Options {
        let resolve_image = match self.resolve_image.as_deref() {
            _ if self.no_resolve_image => ResolveImage::Never,
            Some("never") => ResolveImage::Never,
            Some("changed") => ResolveImage::Changed,
            Some(_) => ResolveImage::Always,
            None => by_default,
        };

        Options {
            no_build: self.no_build,
            with_registry_auth: self.with_registry_auth,
            resolve_image,
            preview: PreviewOptions {
                data_from: self.previews.data_from.clone().unwrap_or_default(),
                backup_until_ms: self.from_backup,
                domain: self.previews.preview_domain.clone().unwrap_or_default(),
                ttl: Duration::from_secs(self.ttl.unwrap_or_default().into()),
                max_previews: self.previews.max_previews.unwrap_or_default(),
            },
            ..Options::default()
        }
    }
}

/// Build and deploy a Compose file, or update the stack to match it
#[derive(Debug, clap::Args)]
pub struct Args {
    /// What is deployed.
    #[command(flatten)]
    source: Source,
    /// Whether to ask, and to wait.
    #[command(flatten)]
    flags: RolloutFlags,
    /// Do not show the progress of builds, uploads and the rollout
    #[arg(long, short = 'q')]
    quiet: bool,
    /// After deploying, keep mounted folders in step, and apply the file's develop.watch rules
    #[arg(long, short = 'w', conflicts_with_all = ["detach", "no_build"])]
    watch: bool,
    /// Stop your own deploy that is still in progress; one that is stuck is replaced anyway
    #[arg(long)]
    replace: bool,
    /// Accepted for Docker's sake: services that are no longer in the file are always removed
    #[arg(long, hide = true)]
    prune: bool,
    /// Its stack.
    #[command(flatten)]
    name: Name,
}

/// What to compare with the cluster
#[derive(Debug, clap::Args)]
pub struct PlanArgs {
    /// What would be deployed.
    #[command(flatten)]
    source: Source,
    /// Its stack.
    #[command(flatten)]
    name: Name,
}

/// Deploys, and waits for the outcome.
///
/// # Errors
/// When the file is wrong, a build fails, the cluster refuses, or the deploy is rolled back.
pub async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let project = project::load(global, args.source.files.options(global, args.name.stack)?).await?;
    args.flags.check()?;
    let client = client::with_progress(global, if args.quiet { Style::Quiet } else { Style::Auto });
    let options = args.source.options(ResolveImage::Always);

    let plan = replace::plan(&client, &project, &options, args.replace, !args.flags.yes).await?;
    Box::pin(change::carry_out(&client, plan, &args.flags, global.output, args.quiet)).await?;

    if args.watch {
        keep_in_step(global, &client, &project, &options, args.quiet).await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Watches the project's files until Ctrl-C.
pub(super) async fn keep_in_step(
    global: &Global,
    client: &Client,
    project: &Project,
    options: &Options,
    quiet: bool,
) -> Result<(), CommandError> {
    // A rebuild deploys the files as they were read at the start, and fails and rolls back like any other deploy.
    let redeploy = async || {
        let plan = deploy::plan(client, project, options.clone()).await?;
        let flags = RolloutFlags { yes: true, detach: false };
        Box::pin(change::carry_out(client, plan, &flags, global.output, quiet)).await
    };

    // Waiting for a deploy has taken over the signal, so it no longer ends the program by itself.
    tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => Ok(()),
        watched = Box::pin(watch::run(client, project, redeploy)) => watched,
    }
}

/// Prints the plan, and answers whether anything would change.
pub(super) async fn plan(global: &Global, args: PlanArgs) -> Result<bool, CommandError> {
    let project = project::load(global, args.source.files.options(global, args.name.stack)?).await?;
    let options = Options { dry_run: true, ..args.source.options(ResolveImage::Always) };

    let plan = deploy::plan(&client::with_progress(global, Style::Auto), &project, options).await?;
    show::print_plan(global.output, &plan);
    Ok(!plan.differences.is_empty())
}

/// Prints the plan, and tells by the exit code whether anything would change.
pub(super) async fn diff(global: &Global, args: PlanArgs) -> Result<ExitCode, CommandError> {
    Ok(if plan(global, args).await? { ExitCode::from(DIFFERS) } else { ExitCode::SUCCESS })
}
