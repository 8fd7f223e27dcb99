//! `ctl up`: a deploy with the flags and the habits of `docker compose up`.

use std::process::ExitCode;

use ctl_client::deploy::{Options, Plan, ResolveImage};
use ctl_client::view::is_job;
use proto::v1::stack_difference::Action;

use super::deploy::{Source, keep_in_step};
use super::{change, list, project, replace};
use crate::cmd::container::options::refused::{List, Refusal, Refused, switch, valued};
use crate::cmd::folder;
use crate::cmd::service::{logs, restart};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::build::Style;
use crate::{client, output, terminal};

/// Build and deploy the project here, and follow its logs
#[derive(Debug, clap::Args)]
pub struct Args {
    /// What is deployed.
    #[command(flatten)]
    source: Source,
    /// Return when the services run, instead of following their logs
    #[arg(long, short = 'd', visible_alias = "wait", overrides_with = "detach")]
    detach: bool,
    /// Ask registries for newer images of unchanged tags: always, or only for tags that are new (missing)
    #[arg(long, value_name = "WHEN", value_parser = ["always", "missing", "never"])]
    #[arg(conflicts_with_all = ["resolve_image", "no_resolve_image"])]
    pull: Option<String>,
    /// Leave out the services that the named ones depend on
    #[arg(long)]
    no_deps: bool,
    /// Run this many replicas of a service, whatever the file says
    #[arg(long, value_name = "SERVICE=REPLICAS", value_parser = scale)]
    scale: Vec<(String, u32)>,
    /// Also replace the tasks of services that have not changed
    #[arg(long)]
    force_recreate: bool,
    /// Remove services that are no longer in the file without asking, unless they have data
    #[arg(long)]
    remove_orphans: bool,
    /// Never ask; otherwise a plan that removes something or looks like a mistake needs a yes
    #[arg(long, short = 'y')]
    yes: bool,
    /// Do not show the progress of builds, uploads and the rollout
    #[arg(long, short = 'q', aliases = ["quiet-pull", "quiet-build"], overrides_with = "quiet")]
    quiet: bool,
    /// After deploying, keep mounted folders in step, and apply the file's develop.watch rules
    #[arg(long, short = 'w', conflicts_with_all = ["detach", "no_build"])]
    watch: bool,
    /// Stop your own deploy that is still in progress; one that is stuck is replaced anyway
    #[arg(long)]
    replace: bool,
    /// Options of Compose's that are refused.
    #[command(flatten)]
    refused: Refused<OfUp>,
    /// Only these services and those that they depend on; the others stay as they are
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

#[derive(Debug, Default)]
struct OfUp;

const RUN_INSTEAD: &str = "a stack keeps running; for a command's exit code, use  ctl run --rm SERVICE";

impl List for OfUp {
    const ALL: &'static [Refusal] = &[
        switch("abort-on-container-exit", RUN_INSTEAD),
        valued("exit-code-from", RUN_INSTEAD),
        switch(
            "no-recreate",
            "services that have not changed are never replaced; name those that are to be deployed",
        ),
        switch("no-start", "a deploy starts its services; to see what it would do, use  ctl stack plan"),
        switch("renew-anon-volumes", "anonymous volumes stay with their service"),
        valued("timeout", "set stop_grace_period in the Compose file").short('t'),
        valued(
            "wait-timeout",
            "a deploy gives up by itself when waiting cannot help; for a limit, use  timeout 300 ctl up -d",
        ),
    ];
}

fn scale(text: &str) -> Result<(String, u32), String> {
    let parsed = text
        .split_once('=')
        .and_then(|(service, replicas)| Some((service.to_owned(), replicas.parse().ok()?)));
    parsed.ok_or_else(|| "expected SERVICE=REPLICAS, such as web=3".to_owned())
}

impl Args {
    fn options(&self) -> Options {
        let resolve_image = match self.pull.as_deref() {
            Some("always") => ResolveImage::Always,
            Some("never") => ResolveImage::Never,
            _ => ResolveImage::Changed,
        };

        Options {
            services: self.services.clone(),
            scale: self.scale.clone(),
            no_deps: self.no_deps,
            starts_stopped: true,
            ..self.source.options(resolve_image)
        }
    }
}

/// Deploys, and waits for the outcome.
///
/// # Errors
/// As `ctl deploy`.
pub async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    args.refused.check()?;
    let files =
        compose::Options { services: args.services.clone(), ..args.source.files.options(global, None)? };
    let project = project::load(global, files).await?;
    let client = client::with_progress(global, if args.quiet { Style::Quiet } else { Style::Auto });
    let options = args.options();

    let plan = replace::plan(&client, &project, &options, args.replace, !args.yes).await?;
    change::show_plan(global.output, &plan);
    if !args.yes {
        confirm(&plan, args.remove_orphans)?;
    }

    let stack = plan.stack.clone();
    let changed: Vec<String> = plan.differences.iter().map(|difference| difference.name.clone()).collect();
    let rollout = plan.apply(&client).await?;
    let is_first = rollout.revision == 1;
    change::finish(&client.target, rollout, global.output, args.quiet).await?;
    if is_first && !args.quiet {
        advise_route(global, &stack).await;
    }
    if args.force_recreate {
        recreate_unchanged(global, &stack, &changed, &args).await?;
    }

    if args.watch {
        keep_in_step(global, &client, &project, &options, args.quiet).await?;
    } else if !args.detach {
        let since_ms =
            folder::get_stack(global, &stack).await?.revisions.last().map_or(0, |last| last.started_at_ms);

        output::note("following the logs until Ctrl-C");
        let code =
            list::logs_of(global, &logs::Selection::following(since_ms), &stack, &args.services).await?;
        output::note(&format!("\nstack {stack} keeps running; to remove it:  ctl down -p {stack}"));
        return Ok(code);
    }
    Ok(ExitCode::SUCCESS)
}

/// Compose never asks, and removes nothing unasked. So there is a question only where the user may not expect the plan.
fn confirm(plan: &Plan, remove_orphans: bool) -> Result<(), CommandError> {
    let mut services = plan.differences.iter().filter(|difference| difference.kind == "service");
    let removes = !remove_orphans && services.any(|service| service.action() == Action::Remove);
    let is_doubtful = removes || !plan.risks.is_empty() && !plan.differences.is_empty();

    if terminal::stdin_is_terminal() {
        return if is_doubtful || plan.is_followed { change::confirm(plan) } else { Ok(()) };
    }
    if !is_doubtful {
        return Ok(());
    }

    let flag = if plan.risks.is_empty() { "--remove-orphans" } else { "--yes" };
    Err(CommandError::new(Kind::Usage, "this plan needs a yes, and standard input is not a terminal")
        .hint(format!("if it is what you want, add {flag}")))
}

/// Whoever comes from Compose publishes ports, and does not know that one line gives an address.
async fn advise_route(global: &Global, stack: &str) {
    let Ok(stack) = folder::get_stack(global, stack).await else { return };
    let specs = || stack.services.iter().flat_map(|service| &service.spec);
    if specs().any(|spec| !spec.routes.is_empty()) || specs().all(|spec| spec.ports.is_empty()) {
        return;
    }

    let has_domain = !ctl_client::project::default_domain(&global.into()).await.is_empty();
    let route = if has_domain { "PORT" } else { "HOST=PORT" };
    output::note(&format!("for an HTTPS address, add  x-route: {route}  to a service"));
}

async fn recreate_unchanged(
    global: &Global,
    stack: &str,
    changed: &[String],
    args: &Args,
) -> Result<(), CommandError> {
    let mut services = folder::get_stack(global, stack).await?.services;

    services.retain(|service| {
        let name = folder::name_of(service);
        let is_named = args.services.iter().any(|asked| folder::is_called(stack, name, asked));
        (is_named || args.services.is_empty() && !is_job(service))
            && !changed.iter().any(|other| other == name)
    });
    restart::all(global, services, &restart::Flags::waiting(args.quiet)).await.map(drop)
}
