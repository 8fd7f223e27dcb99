//! What a person sees of a change to a stack: the plan, the question, and the progress of the rollout.

use ctl_client::Target;
use ctl_client::deploy::{self, Plan, Rollout};
use ctl_client::service::awaits_promotion;
use ctl_client::{Client, Progress};
use proto::v1::Stack;
use proto::v1::routes_client::RoutesClient;

use super::show;
use crate::error::{CommandError, Kind};
use crate::output::{self, Format, progress};
use crate::terminal::{self, Enter};

/// Whether to ask first, and to wait afterwards
#[derive(Debug, Clone, clap::Args)]
pub(super) struct RolloutFlags {
    /// Do not ask for confirmation
    #[arg(long, short = 'y')]
    pub(super) yes: bool,
    /// Return once the rollout has started; the cluster completes it or rolls it back
    #[arg(long, short = 'd')]
    pub(super) detach: bool,
}

impl RolloutFlags {
    /// Fails before any work is done if there will be nobody to ask.
    pub(super) fn check(&self) -> Result<(), CommandError> {
        if self.yes || terminal::stdin_is_terminal() {
            return Ok(());
        }
        Err(CommandError::new(Kind::Usage, "cannot ask for confirmation: standard input is not a terminal")
            .hint("use --yes (-y) to go ahead without it"))
    }
}

/// Shows the plan, asks, applies it and waits, as the flags say. `quiet` hides the progress of the rollout.
pub(super) async fn carry_out(
    client: &Client,
    plan: Plan,
    flags: &RolloutFlags,
    format: Format,
    quiet: bool,
) -> Result<(), CommandError> {
    show_plan(format, &plan);
    if !flags.yes {
        confirm(&plan)?;
    }

    let rollout = plan.apply(client).await?;
    let Rollout { stack, revision, .. } = &rollout;
    if flags.detach && *revision != 0 {
        output::note(&format!("revision {revision} is being rolled out; follow it:  ctl stack ps {stack}"));
        return Ok(());
    }
    finish(&client.target, rollout, format, quiet).await
}

/// Whether one of its routes has a certificate of the internal CA only because the cluster has no ACME directory.
async fn lacks_acme_directory(target: &Target, stack: &Stack) -> Result<bool, CommandError> {
    let specs = stack.services.iter().flat_map(|service| &service.spec);
    let routed: Vec<&String> = specs.filter(|spec| !spec.routes.is_empty()).map(|spec| &spec.name).collect();
    if routed.is_empty() {
        return Ok(false);
    }
    let mut client = RoutesClient::new(target.cluster().await?);
    let routes = client.list_routes(proto::v1::ListRoutesRequest::default()).await?.into_inner().routes;
    Ok(routes.iter().any(|route| route.lacks_acme_directory && routed.contains(&&route.service)))
}

/// Waits for a deploy, and shows the stack and the canaries at which it has stopped.
pub(in crate::cmd) async fn finish(
    target: &Target,
    rollout: Rollout,
    format: Format,
    quiet: bool,
) -> Result<(), CommandError> {
    finish_with(target, rollout, format, quiet, |stack| show::print_stack(format, stack)).await
}

/// As [`finish`], but `print` shows the stack.
pub(in crate::cmd) async fn finish_with(
    target: &Target,
    rollout: Rollout,
    format: Format,
    quiet: bool,
    print: impl FnOnce(&Stack),
) -> Result<(), CommandError> {
    let name = rollout.stack.clone();
    let revision = rollout.revision;
    let deployed = async |report: &mut dyn FnMut(Progress<'_>)| {
        let stack = rollout.deployed(&mut *report).await?;
        let warnings = deploy::until_listening(target, &stack, revision, report).await?;
        Ok((stack, warnings))
    };
    let (stack, warnings) = wait(&name, quiet, deployed).await?;

    print(&stack);
    output::warnings(&warnings);
    show_report(target, &stack, revision, quiet).await;
    if format == Format::Table && !quiet && lacks_acme_directory(target, &stack).await.unwrap_or_default() {
        crate::cmd::service::route::note_internal_ca();
    }
    let canaries = stack.services.iter().filter(|service| awaits_promotion(service));
    for name in canaries.filter_map(|service| Some(&service.spec.as_ref()?.name)) {
        crate::cmd::service::note_canary(name);
    }
    Ok(())
}

/// Says how long requests have waited for a revision, and what does not work as the file says.
pub(super) async fn show_report(target: &Target, stack: &Stack, revision: u64, quiet: bool) {
    let report = deploy::report(target, stack, revision).await;

    output::warnings(&report.warnings);
    if !quiet {
        report.pauses.iter().for_each(|pause| output::note(pause));
    }
}

/// Runs `waiting` with a progress bar, until it ends or the user presses Ctrl-C.
pub(super) async fn wait<T>(
    stack: &str,
    quiet: bool,
    waiting: impl AsyncFnOnce(&mut dyn FnMut(Progress<'_>)) -> Result<T, CommandError>,
) -> Result<T, CommandError> {
    let mut bar = if quiet { progress::Progress::silent(stack) } else { progress::Progress::start(stack) };
    let mut show = |progress: Progress<'_>| {
        bar.print_above(progress.log);
        if !progress.message.is_empty() {
            bar.set(progress.done, progress.wanted, progress.message);
        }
    };

    let outcome = tokio::select! {
        outcome = waiting(&mut show) => outcome,
        _ = tokio::signal::ctrl_c() => Err(
            CommandError::new(Kind::NotConverged, format!("stopped waiting; the change of {stack} continues"))
                .hint(format!("unless it is being rolled back already, this does so:  ctl stack cancel {stack}")),
        ),
    };
    bar.clear();
    outcome
}

/// Shows the plan and its warnings before a change.
pub(in crate::cmd) fn show_plan(format: Format, plan: &Plan) {
    let text = show::plan(&plan.stack, &plan.differences, &plan.volumes);
    match format {
        Format::Table => output::line(&text),
        Format::Json => output::note(&text),
    }

    output::warnings(&plan.warnings);
    output::warnings(&plan.risks);
}

/// Asks, unless there is nothing to do. Enter means yes only if the plan has no risks.
pub(super) fn confirm(plan: &Plan) -> Result<(), CommandError> {
    let enter = if plan.risks.is_empty() { Enter::Yes } else { Enter::No };

    if plan.differences.is_empty() || terminal::agrees("Continue?", enter) {
        return Ok(());
    }
    Err(CommandError::internal(format!("cancelled; stack {} was not changed", plan.stack)))
}
