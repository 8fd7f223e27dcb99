//! `ctl service`: one file per verb.

mod container;
mod converge;
mod create;
mod explain;
mod file;
mod inspect;
mod lists;
pub(super) mod logs;
mod network;
pub(super) mod plan;
mod policy;
mod promote;
pub(super) mod ps;
mod publish;
mod rebalance;
mod remove;
mod requests;
pub(super) mod restart;
mod rollback;
pub(super) mod route;
pub(crate) mod run;
mod scale;
mod scaling;
pub mod spec;
mod update;
mod waiting;

pub(super) use converge::note_canary;
pub use create::start_demo;
pub(crate) use run::job::is_one_off;

use std::process::ExitCode;

use proto::v1::ListServicesRequest;

use super::listing::Listing;
use crate::error::CommandError;
use crate::global::Global;

/// Manage services: sets of containers that the cluster keeps running
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a service and wait until its tasks are running
    Create(Box<create::Args>),
    /// Explain why a service's tasks are pending, how it is scaled, and which nodes can run another
    Explain(explain::Args),
    /// Show details of a service as JSON
    Inspect(inspect::Args),
    /// List services
    #[command(visible_alias = "list")]
    Ls(Listing),
    /// Show the logs of a service's tasks
    Logs(logs::Args),
    /// Show what an update would do, without applying it (dry run)
    Plan(Box<plan::Args>),
    /// Continue an update that has stopped at its canary
    Promote(promote::Args),
    /// List the tasks of services
    Ps(ps::Args),
    /// Even out a service's tasks across nodes, for example after new nodes have joined
    Rebalance(rebalance::Args),
    /// List the latest requests to a service's routes that got a 5xx, or took a second or longer
    Requests(requests::Args),
    /// Replace the tasks of services, in a rolling update that changes nothing else
    Restart(restart::Args),
    /// List the revisions that a service can be rolled back to
    Revisions(rollback::RevisionsArgs),
    /// Roll back a service to an earlier revision
    Rollback(rollback::Args),
    /// List the routes of services, with the state of their certificates
    Routes(route::Args),
    /// Remove services and wait until their tasks are removed
    #[command(visible_alias = "remove")]
    Rm(remove::Args),
    /// Run a one-off command with a service's image, settings and data
    Run(Box<run::Args>),
    /// Set the number of replicas of services: NAME=REPLICAS
    Scale(scale::Args),
    /// Update a service, replacing its tasks in a rolling update
    Update(Box<update::Args>),
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Create(args) => create::run(global, *args).await,
        Command::Explain(args) => explain::run(global, args).await,
        Command::Inspect(args) => inspect::run(global, args).await,
        Command::Ls(listing) => {
            let mut control = super::control(global).await?;
            listing.print(global, control.list_services(ListServicesRequest {}).await?.into_inner().services)
        }
        Command::Logs(args) => logs::run(global, args).await,
        Command::Plan(args) => Box::pin(plan::run(global, *args)).await,
        Command::Promote(args) => Box::pin(promote::run(global, args)).await,
        Command::Ps(args) => ps::run(global, args).await,
        Command::Rebalance(args) => rebalance::run(global, args).await,
        Command::Requests(args) => requests::run(global, args).await,
        Command::Restart(args) => restart::run(global, args).await,
        Command::Revisions(args) => rollback::revisions(global, args).await,
        Command::Rollback(args) => rollback::run(global, args).await,
        Command::Routes(args) => route::run(global, args).await,
        Command::Rm(args) => remove::run(global, args).await,
        Command::Run(args) => Box::pin(run::run(global, *args)).await,
        Command::Scale(args) => scale::run(global, args).await,
        Command::Update(args) => Box::pin(update::run(global, *args)).await,
    }
}

/// Waits until the tasks of a service run again after its volumes have moved. A job has nothing to wait for.
pub(crate) async fn wait_until_running(global: &Global, name: &str) -> Result<(), CommandError> {
    use proto::v1::service_spec::Mode;
    let mut control = crate::cmd::control(global).await?;
    let request = proto::v1::GetServiceRequest { service: name.to_owned() };
    let service = control.get_service(request).await?.into_inner().service.unwrap_or_default();
    if service.spec.as_ref().is_some_and(|spec| spec.mode() == Mode::Replicated) {
        let waiting = waiting::Waiting::at_most(std::time::Duration::from_secs(600));
        let request = proto::v1::ListTasksRequest { service: service.id.clone(), ..Default::default() };
        let tasks = control.list_tasks(request).await?.into_inner().tasks;
        // The service itself has not changed, and its earlier crashes are no failure of this command.
        let mut change = converge::Change::of(&service);
        change.since_ms = tasks.iter().map(|task| task.created_at_ms).fold(change.since_ms, u64::max);
        converge::wait(&mut control, name, &change, &waiting).await?;
    }
    Ok(())
}
