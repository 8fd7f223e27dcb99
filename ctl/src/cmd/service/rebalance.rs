//! `ctl service rebalance`.

use std::process::ExitCode;

use proto::v1::{RebalanceServiceRequest, plan_service_request};

use super::converge::{self, Change};
use super::waiting::Waiting;
use super::{plan, rollback};
use crate::error::CommandError;
use crate::global::Global;
use crate::output;

/// Even out a service's tasks across nodes, for example after new nodes have joined
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Dry run: show which tasks would move to which nodes, without moving them
    #[arg(long)]
    dry_run: bool,
    /// How it is waited for.
    #[command(flatten)]
    waiting: Waiting,
    /// Service name or ID
    service: String,
}

/// Has the tasks moved, as few as possible, and waits.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    if args.dry_run {
        return plan::show(global, plan_service_request::Change::Rebalance(args.service)).await;
    }
    let mut steer = crate::cmd::steer(global).await?;
    let request = RebalanceServiceRequest { service: args.service };
    let answer = steer.rebalance_service(request).await?.into_inner();
    let service = answer.service.unwrap_or_default();
    let name = service.spec.clone().unwrap_or_default().name;
    if answer.moves == 0 {
        output::note(&format!("service {name} is already balanced"));
    } else if !args.waiting.detach {
        let mut control = crate::cmd::control(global).await?;
        let waited = converge::wait(&mut control, &name, &Change::of(&service), &args.waiting).await;
        if !waited.map_err(|error| rollback::what_runs(error, &name))? {
            return Ok(ExitCode::SUCCESS);
        }
    }
    output::line(&format!("{name}: {} moved", answer.moves));
    Ok(ExitCode::SUCCESS)
}
