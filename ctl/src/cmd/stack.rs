//! `ctl deploy` and `ctl stack`: a Compose file as one object of the cluster.

mod backup;
pub(super) mod change;
#[cfg(target_os = "linux")]
mod checkout;
pub mod deploy;
mod follow;
pub(super) mod list;
pub(super) mod project;
pub mod remove;
pub(super) mod replace;
pub(super) mod restart;
mod rollback;
pub(super) mod runs;
pub(super) mod show;
pub mod up;

pub(super) use change::finish;

use std::process::ExitCode;

use crate::error::CommandError;
use crate::global::Global;

/// Manage stacks: applications deployed from Compose files
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// The old spelling of `ctl backup create --stack`
    #[command(hide = true)]
    Backup(backup::Args),
    /// Stop the deploy that is in progress and roll it back
    Cancel(rollback::CancelArgs),
    /// Print the Compose model after merging and interpolation, as JSON
    Config(project::ConfigArgs),
    /// Build and deploy a Compose file, or update the stack to match it
    #[command(visible_alias = "up")]
    Deploy(deploy::Args),
    /// Deploy a checkout for an agent; internal
    #[cfg(target_os = "linux")]
    #[command(hide = true)]
    DeployCheckout,
    /// Show how the cluster differs from a Compose file; the exit code is 10 if it does
    Diff(deploy::PlanArgs),
    /// Build and deploy each new commit of a git branch, and preview pull requests
    Follow(Box<follow::Args>),
    /// Show the logs of a stack's services
    Logs(list::LogsArgs),
    /// List stacks
    #[command(visible_alias = "list")]
    Ls(list::LsArgs),
    /// Show what a deploy would do, without changing the cluster (dry run)
    Plan(deploy::PlanArgs),
    /// List the tasks of a stack
    Ps(list::PsArgs),
    /// Replace the tasks of a stack's services, and change nothing else
    Restart(restart::Args),
    /// The old spelling of `ctl backup restore --yes --stack`
    #[command(hide = true)]
    Restore(backup::RestoreArgs),
    /// List the revisions of a stack: what changed, when and by whom
    #[command(visible_alias = "history")]
    Revisions(list::Named),
    /// Roll back a stack to an earlier revision, including its secrets and configs
    Rollback(rollback::Args),
    /// Remove stacks with their services, networks, secrets and configs
    #[command(visible_aliases = ["remove", "down"])]
    Rm(remove::Args),
    /// List the stacks that follow git, or the runs of one, or show the output of a run
    Runs(runs::Args),
    /// List the services of a stack
    Services(list::ServicesArgs),
    /// Poll a stack's repository now, and wait until its newest commit is deployed
    Sync(follow::SyncArgs),
    /// Stop following git; the stack keeps running
    Unfollow(follow::UnfollowArgs),
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Backup(args) => Box::pin(backup::run(global, args)).await,
        Command::Cancel(args) => rollback::cancel(global, args).await,
        Command::Config(args) => project::print(global, args).await,
        Command::Deploy(args) => deploy::run(global, args).await,
        #[cfg(target_os = "linux")]
        Command::DeployCheckout => Box::pin(checkout::run(global)).await,
        Command::Diff(args) => deploy::diff(global, args).await,
        Command::Follow(args) => follow::run(global, *args).await,
        Command::Logs(args) => list::logs(global, args).await,
        Command::Ls(args) => list::stacks(global, args).await,
        Command::Plan(args) => deploy::plan(global, args).await.map(|_| ExitCode::SUCCESS),
        Command::Ps(args) => list::tasks(global, args).await,
        Command::Restart(args) => restart::run(global, args).await,
        Command::Restore(args) => Box::pin(backup::restore(global, args)).await,
        Command::Revisions(args) => list::revisions(global, args).await,
        Command::Rollback(args) => rollback::run(global, args).await,
        Command::Rm(args) => remove::run(global, args).await,
        Command::Runs(args) => runs::run(global, args).await,
        Command::Services(args) => list::services(global, args).await,
        Command::Sync(args) => follow::sync(global, args).await,
        Command::Unfollow(args) => follow::unfollow(global, args).await,
    }
}
