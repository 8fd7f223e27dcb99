//! `ctl service promote`.

use std::process::ExitCode;

use container_spec::task::STACK_LABEL;
use ctl_client::deploy;
use proto::v1::PromoteServiceRequest;

use super::converge::{self, Change};
use super::rollback;
use super::waiting::Waiting;
use crate::cmd::stack;
use crate::error::CommandError;
use crate::global::Global;
use crate::output::build::Style;
use crate::{client, output};

/// Continue an update that has stopped at its canary
#[derive(Debug, clap::Args)]
pub struct Args {
    /// How it is waited for.
    #[command(flatten)]
    waiting: Waiting,
    /// Service name or ID
    service: String,
}

/// Promotes the canary, and waits for the update and for the deploy that it may be part of.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut steer = crate::cmd::steer(global).await?;
    let request = PromoteServiceRequest { service: args.service };
    let service = steer.promote_service(request).await?.into_inner().service.unwrap_or_default();
    let spec = service.spec.clone().unwrap_or_default();
    let name = &spec.name;
    if args.waiting.detach {
        output::line(name);
        return Ok(ExitCode::SUCCESS);
    }
    let rollout = match spec.labels.get(STACK_LABEL) {
        Some(stack) => deploy::in_progress(&client::with_progress(global, Style::Auto), stack).await?,
        None => None,
    };
    let since_ms = service.update_status.as_ref().map_or(0, |update| update.started_at_ms);
    let change = Change { since_ms, ..Change::of(&service) };
    let waited = converge::wait(&mut crate::cmd::control(global).await?, name, &change, &args.waiting).await;
    if waited.map_err(|error| rollback::what_runs(error, name))? {
        match rollout {
            Some(rollout) => {
                stack::finish(&global.into(), rollout, global.output, args.waiting.quiet).await?;
            }
            None => output::line(&format!("{name} runs revision {}", service.spec_version)),
        }
    }
    Ok(ExitCode::SUCCESS)
}
