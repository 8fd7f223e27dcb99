//! `ctl container`: one file per verb, all on the agent of one host. Where the container is a task of the cluster, that
//! host is found by its name.

pub(super) mod attach;
mod commit;
mod copy;
mod create;
mod detach;
mod diff;
mod events;
mod exec;
mod export;
pub(super) mod filter;
mod forward;
mod inspect;
mod kill;
mod list;
mod locate;
mod logs;
mod moving;
pub(super) mod options;
mod pause;
mod port;
mod prune;
mod remove;
mod rename;
pub(crate) mod run;
pub(super) mod session;
pub(super) mod several;
mod start;
mod stats;
mod stop;
mod taken;
mod top;
mod update;
mod wait;

use std::process::ExitCode;

use crate::error::CommandError;
use crate::global::Global;
use crate::output::flag::WithOutputFlag;

pub(super) use options::refused;

pub use copy::Args as CopyArgs;
pub use events::Args as EventsArgs;
pub use exec::Args as ExecArgs;
pub use forward::Args as ForwardArgs;
pub use list::Args as ListArgs;
pub use top::Args as TopArgs;

/// Manage standalone containers on this host
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Run a command in a new container
    Run(Box<run::Args>),
    /// Create a container without starting it
    Create(Box<create::Args>),
    /// Run a command in a running container
    Exec(Box<exec::Args>),
    /// Attach to the standard input, output and error of a running container
    Attach(attach::Args),
    /// Start stopped containers
    Start(start::Args),
    /// List containers
    #[command(visible_alias = "list", visible_alias = "ps")]
    Ls(list::Args),
    /// Show resource usage of containers, or of services, tasks, nodes, volumes and routes
    Stats(stats::Args),
    /// Show the logs of a container
    Logs(logs::Args),
    /// Copy files between a container and the local machine
    Cp(copy::Args),
    /// List the files that a container has added, changed or deleted
    Diff(diff::Args),
    /// Export a container's file system as a tar archive
    Export(WithOutputFlag<export::Args>),
    /// Create an image from a container's changes
    Commit(commit::Args),
    /// Stop containers: send the stop signal, then SIGKILL after a timeout
    Stop(stop::Args),
    /// Restart running containers, and start stopped ones
    Restart(stop::Args),
    /// Send a signal to running containers
    Kill(kill::Args),
    /// Pause all processes in containers
    Pause(pause::Args),
    /// Resume paused containers
    Unpause(pause::Args),
    /// Wait for containers to exit, then print their exit codes
    Wait(wait::Args),
    /// Rename a container
    Rename(rename::Args),
    /// Move a standalone container to another node
    Move(moving::Args),
    /// Change the resource limits or restart policy of containers, with immediate effect
    Update(Box<update::Args>),
    /// Show details of containers as JSON
    Inspect(inspect::Args),
    /// List the processes of a running container
    Top(top::Args),
    /// List the published ports of a container
    Port(port::Args),
    /// Forward local ports to a container, on whichever node it runs
    PortForward(forward::Args),
    /// Stream container events in real time
    Events(events::Args),
    /// Remove all stopped containers
    Prune(prune::Args),
    /// Remove containers
    #[command(visible_alias = "remove")]
    Rm(remove::Args),
}

impl Command {
    /// The one container that it is about, for which a task or a service of the cluster may stand.
    fn container(&mut self) -> Option<&mut String> {
        Some(match self {
            Self::Attach(args) => &mut args.container,
            Self::Logs(args) => &mut args.container,
            Self::Top(args) => &mut args.container,
            Self::Port(args) => &mut args.container,
            Self::Diff(args) => &mut args.container,
            Self::Export(args) => &mut args.0.container,
            _ => return None,
        })
    }

    /// The names that it is given, if Compose has a verb like it that acts on whole services.
    pub(super) fn names(&self) -> &[String] {
        match self {
            Self::Logs(args) => std::slice::from_ref(&args.container),
            Self::Restart(args) | Self::Stop(args) => &args.containers.containers,
            Self::Start(args) => &args.containers.containers,
            Self::Run(args) => args.image(),
            _ => &[],
        }
    }
}

/// Performs the command.
pub async fn run(global: &Global, mut command: Command) -> Result<ExitCode, CommandError> {
    let mut located = None;
    if let Some(name) = command.container() {
        located = Some(locate::task(global, name, None).await?.global);
    } else if let Command::Inspect(args) = &mut command
        && let Some(name) = args.containers.one()
    {
        located = Some(locate::to_inspect(global, name).await?);
    }

    let global = located.as_ref().unwrap_or(global);
    let outcome = match command {
        Command::Run(args) => Box::pin(run::run(global, *args)).await,
        Command::Create(args) => Box::pin(create::run(global, *args)).await,
        Command::Exec(args) => Box::pin(exec::run(global, *args)).await,
        Command::Attach(args) => attach::run(global, args).await,
        Command::Start(args) => start::run(global, args).await,
        Command::Ls(args) => list::run(global, args).await,
        Command::Stats(args) => stats::run(global, args).await,
        Command::Logs(args) => logs::run(global, args).await,
        Command::Cp(args) => copy::run(global, args).await,
        Command::Diff(args) => diff::run(global, args).await,
        Command::Export(args) => export::run(global, args.0).await,
        Command::Commit(args) => commit::run(global, args).await,
        Command::Stop(args) => stop::run(global, args).await,
        Command::Restart(args) => stop::restart(global, args).await,
        Command::Kill(args) => kill::run(global, args).await,
        Command::Pause(args) => pause::run(global, args).await,
        Command::Unpause(args) => pause::unpause(global, args).await,
        Command::Wait(args) => wait::run(global, args).await,
        Command::Rename(args) => rename::run(global, args).await,
        Command::Move(args) => moving::run(global, args).await,
        Command::Update(args) => update::run(global, *args).await,
        Command::Inspect(args) => inspect::run(global, args).await,
        Command::Top(args) => top::run(global, args).await,
        Command::Port(args) => port::run(global, args).await,
        Command::PortForward(args) => forward::run(global, args).await,
        Command::Events(args) => events::run(global, args, Some("container")).await,
        Command::Prune(args) => prune::run(global, args).await,
        Command::Rm(args) => remove::run(global, args).await,
    };
    match outcome {
        Err(error) => Err(taken::by_whom(global, error).await),
        done => done,
    }
}

/// All about one container, or about the container of one task.
pub(super) async fn inspect_one(
    global: &Global,
    name: &str,
    size: bool,
) -> Result<serde_json::Value, CommandError> {
    let mut name = name.to_owned();
    let global = locate::to_inspect(global, &mut name).await?;
    inspect::one(&mut super::agent(&global).await?, name, size).await
}

/// Shows what happens on a host, to whatever.
pub async fn all_events(global: &Global, args: EventsArgs) -> Result<ExitCode, CommandError> {
    events::run(global, args, None).await
}
