//! `ctl stack rollback` and `ctl stack cancel`.

use std::process::ExitCode;

use proto::v1::stack_change::To;
use proto::v1::stack_revision::State;
use proto::v1::{CancelDeployRequest, StackChange};

use super::change::{self, Manner};
use super::{follow, show};
use crate::error::{CommandError, Kind};
use crate::global::Global;

/// Roll back a stack to an earlier revision, including its secrets and configs
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Revision to roll back to (default: the one that was deployed before the current one)
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    to: Option<u64>,
    /// Whether to ask, and to wait.
    #[command(flatten)]
    manner: Manner,
    /// Stack name
    stack: String,
}

/// Stop the deploy that is in progress and roll it back
#[derive(Debug, clap::Args)]
pub struct CancelArgs {
    /// Stack name
    stack: String,
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    args.manner.check()?;
    let mut stacks = super::client(global).await?;
    let change = StackChange { stack: args.stack.clone(), to: Some(To::RollBack(args.to.unwrap_or(0))) };
    let plan = change::plan(&mut stacks, &change).await?;
    change::confirm(global, &args.stack, &plan, &args.manner)?;
    let revision = change::start(&mut stacks, change, plan.version).await?;
    follow::to_the_end(global, &mut stacks, (&args.stack, revision), args.manner.detach).await?;
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn cancel(global: &Global, args: CancelArgs) -> Result<ExitCode, CommandError> {
    let mut stacks = super::client(global).await?;
    let request = CancelDeployRequest { stack: args.stack.clone() };
    let revision = stacks.cancel_deploy(request).await?.into_inner().revision;
    let (Some(stack), _) = follow::outcome(global, &mut stacks, &args.stack, revision).await? else {
        return Err(CommandError::new(Kind::NotFound, format!("stack {} was removed", args.stack)));
    };
    if let Some(failed) =
        stack.revisions.iter().find(|known| known.number == revision && known.state() == State::Failed)
    {
        return Err(CommandError::new(Kind::NotConverged, failed.message.clone())
            .hint(format!("see what runs now:  ctl stack ps {}", args.stack)));
    }
    show::print_stack(global.output, &stack);
    Ok(ExitCode::SUCCESS)
}
