//! `ctl stack rollback` and `ctl stack cancel`.

use std::process::ExitCode;

use ctl_client::deploy;

use super::change::{self, RolloutFlags};
use super::show;
use crate::client;
use crate::cmd::folder::StackName;
use crate::error::CommandError;
use crate::global::Global;
use crate::output::build::Style;

/// Roll back a stack to an earlier revision, including its secrets and configs
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Revision to roll back to (default: the one that was deployed before the current one)
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    to: Option<u64>,
    /// Also return to the volumes of that revision; by default services keep the data that they have
    #[arg(long)]
    volumes: bool,
    /// Also return the data to the snapshot that was taken before the last deploy, or when the revision of --to ended
    #[arg(long)]
    data: bool,
    /// Whether to ask, and to wait.
    #[command(flatten)]
    flags: RolloutFlags,
    /// Which stack.
    #[command(flatten)]
    stack: StackName,
}

/// Stop the deploy that is in progress and roll it back
#[derive(Debug, clap::Args)]
pub struct CancelArgs {
    /// Of which stack.
    #[command(flatten)]
    stack: StackName,
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    args.flags.check()?;
    let client = client::with_progress(global, Style::Auto);
    let name = args.stack.find(global).await?;

    let plan = if args.data {
        deploy::plan_rollback_with_data(&client, &name, args.to).await?
    } else {
        deploy::plan_rollback(&client, &name, args.to, args.volumes).await?
    };
    change::carry_out(&client, plan, &args.flags, global.output, false).await?;
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn cancel(global: &Global, args: CancelArgs) -> Result<ExitCode, CommandError> {
    let name = args.stack.find(global).await?;
    let rollout = deploy::cancel(&client::with_progress(global, Style::Auto), &name).await?;
    let stack = change::wait(&name, false, async |report| rollout.rolled_back(report).await).await?;
    show::print_stack(global.output, &stack);
    Ok(ExitCode::SUCCESS)
}
