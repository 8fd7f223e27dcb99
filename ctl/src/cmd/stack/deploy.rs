//! `ctl deploy`, `ctl stack plan` and `ctl stack diff`: read, build, plan, ask, distribute, roll out.

use std::process::ExitCode;

use compose::Project;
use proto::v1::stack_change::To;
use proto::v1::{PlanStackResponse, StackChange, StackSpec};

use super::change::{self, Manner};
use super::project::{self, Files};
use super::{Stacks, follow, images, project_files, routes};
use crate::cmd::image;
use crate::credentials;
use crate::error::CommandError;
use crate::global::Global;
use crate::output;

/// The exit code of `ctl stack diff` when the cluster differs from the file.
const DIFFERS: u8 = 10;

/// What to deploy
#[derive(Debug, Clone, clap::Args)]
pub struct Source {
    /// The Compose files.
    #[command(flatten)]
    files: Files,
    /// Do not build; use the images that were built before
    #[arg(long)]
    no_build: bool,
    /// Store your local registry credentials with the services, so that nodes can pull their images
    #[arg(long)]
    with_registry_auth: bool,
    /// Do not query registries to resolve tags to digests
    #[arg(long)]
    no_resolve_image: bool,
}

/// Build and deploy a Compose file, or update the stack to match it
#[derive(Debug, clap::Args)]
pub struct Args {
    /// What is deployed.
    #[command(flatten)]
    source: Source,
    /// Whether to ask, and to wait.
    #[command(flatten)]
    manner: Manner,
    /// After deploying, keep running and apply the file's develop.watch rules when sources change
    #[arg(long, short = 'w', conflicts_with_all = ["detach", "no_build"])]
    watch: bool,
    /// Accepted for Docker's sake: services that are no longer in the file are always removed
    #[arg(long, hide = true)]
    prune: bool,
}

/// A change that is ready to start.
struct Prepared {
    change: StackChange,
    /// With all warnings: those about the files, and the controller's.
    plan: PlanStackResponse,
    /// Images of this machine that the cluster needs first.
    local_images: Vec<String>,
}

/// Deploys, and waits for the outcome.
///
/// # Errors
/// When the file is wrong, a build fails, the cluster refuses, or the deploy is rolled back.
pub async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let project = args.source.files.load()?;
    args.manner.check()?;
    deploy(global, &args.source, &project, &args.manner).await?;
    if args.watch {
        // Waiting for a deploy has taken over the signal, so it no longer ends the program by itself.
        tokio::select! {
            biased;
            _ = tokio::signal::ctrl_c() => {}
            watched = Box::pin(watch(global, &args.source, &project)) => watched?,
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// A rebuild is a deploy of the file as it was read, so it fails and rolls back like any other.
async fn watch(global: &Global, source: &Source, project: &Project) -> Result<(), CommandError> {
    let model = project.to_json();
    let names = compose::translate(project).map(|translated| translated.names).unwrap_or_default();
    let services: Vec<_> =
        names.into_iter().map(|(key, name)| (name, model["services"][key].clone())).collect();
    let manner = Manner { yes: true, detach: false };
    image::watch::watch(global, &services, async |_: &str| deploy(global, source, project, &manner).await)
        .await
}

async fn deploy(
    global: &Global,
    source: &Source,
    project: &Project,
    manner: &Manner,
) -> Result<(), CommandError> {
    let mut stacks = super::client(global).await?;
    let Prepared { change, plan, local_images } =
        prepare(global, &mut stacks, source, project, false).await?;
    change::confirm(global, &change.stack, &plan, manner)?;
    images::send(global, &local_images).await?;
    let revision = change::start(&mut stacks, change, plan.version).await?;
    follow::to_the_end(global, &mut stacks, (project.name(), revision), manner.detach).await
}

/// Prints the plan, and answers whether anything would change.
///
/// # Errors
/// What a deploy would fail with before it changes anything.
pub(super) async fn plan(global: &Global, source: Source) -> Result<bool, CommandError> {
    let project = source.files.load()?;
    let mut stacks = super::client(global).await?;
    let Prepared { plan, .. } = prepare(global, &mut stacks, &source, &project, true).await?;
    super::show::print_plan(global.output, project.name(), &plan);
    Ok(!plan.differences.is_empty())
}

/// As [`plan`], with an exit code for scripts.
///
/// # Errors
/// As there.
pub(super) async fn diff(global: &Global, source: Source) -> Result<ExitCode, CommandError> {
    Ok(if plan(global, source).await? { ExitCode::from(DIFFERS) } else { ExitCode::SUCCESS })
}

async fn prepare(
    global: &Global,
    stacks: &mut Stacks,
    source: &Source,
    project: &Project,
    is_dry_run: bool,
) -> Result<Prepared, CommandError> {
    let prepared = Box::pin(build_and_plan(global, stacks, source, project, is_dry_run)).await;
    // A variable that is not set may be the cause.
    prepared.inspect_err(|_| output::warnings(project.warnings()))
}

async fn build_and_plan(
    global: &Global,
    stacks: &mut Stacks,
    source: &Source,
    project: &Project,
    is_dry_run: bool,
) -> Result<Prepared, CommandError> {
    let mut translated = project::translate(project)?;
    routes::add(project, &mut translated)?;
    let of_files = project_files::add(global, stacks, project, &mut translated, is_dry_run).await?;
    let warnings = [project.warnings(), &translated.warnings(), &of_files].concat();
    let local_images = images::prepare(global, project, &mut translated, !source.no_build).await?;
    let mut spec: StackSpec = translated.spec;
    for service in &mut spec.services {
        service.no_resolve_image |= source.no_resolve_image;
        if source.with_registry_auth {
            let container = service.spec.as_ref().and_then(|spec| spec.container.as_ref());
            service.auth = credentials::for_image(container.map_or("", |container| &container.image)).await;
        }
    }
    let change = StackChange { stack: project.name().to_owned(), to: Some(To::Deploy(spec)) };
    let mut plan = change::plan(stacks, &change).await?;
    plan.warnings.splice(..0, warnings);
    Ok(Prepared { change, plan, local_images })
}
