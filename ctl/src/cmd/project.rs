//! `ctl compose`: Compose's verbs for the project here. Without the word `compose` they work too, unless a container of
//! the host could be meant; `shortcut` decides that.

mod ps;
mod run;
pub mod shortcut;

use std::process::ExitCode;

use proto::v1::ServiceLogsRequest;

use super::service::{logs, restart};
use super::{container, env, folder, stack};
use crate::error::CommandError;
use crate::global::Global;
use crate::output;
use crate::project_flags::ProjectFlags;

/// Compose's commands for the project here, never for a host's containers
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Which project.
    #[command(flatten)]
    project: ProjectFlags,
    /// The word `compose` was not typed, so any service of the cluster may be named.
    #[arg(skip)]
    pub is_implied: bool,
    /// What to do with it.
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Build and deploy the project, and follow its logs
    Up(Box<stack::up::Args>),
    /// Remove its services, networks, secrets and configs
    Down(stack::remove::DownArgs),
    /// List its tasks
    Ps(ps::Args),
    /// Show the logs of its services, merged by time
    Logs {
        /// Which lines of each task.
        #[command(flatten)]
        selection: logs::Selection,
        /// Only these services
        #[arg(value_name = "SERVICE")]
        services: Vec<String>,
    },
    /// Run a command in a running task of a service
    Exec(Box<container::ExecArgs>),
    /// Run a one-off command with a service's image, settings and data
    Run(Box<run::Args>),
    /// Replace the tasks of its services, and change nothing else
    Restart {
        /// How it is waited for.
        #[command(flatten)]
        flags: restart::Flags,
        /// Accepted for Compose's sake: no other service is restarted
        #[arg(long, hide = true)]
        no_deps: bool,
        /// Only these services; a job runs again only if it is named
        #[arg(value_name = "SERVICE")]
        services: Vec<String>,
    },
    /// Copy files between a service's task and the local machine
    Cp(container::CopyArgs),
    /// Forward local ports to a service's task
    PortForward(container::ForwardArgs),
    /// Print the Compose model after merging and interpolation, as JSON
    Config(stack::project::ConfigArgs),
    /// The same as `ctl env`, so that options which choose the project can come first there too
    #[command(hide = true)]
    Env(env::Args),
    /// The same for `ctl stack`
    #[command(hide = true, subcommand)]
    Stack(stack::Command),
    /// List stacks
    Ls(stack::list::LsArgs),
}

impl Args {
    /// Whether options before the verb choose the project.
    fn names_project(&self) -> bool {
        self.project != ProjectFlags::default()
    }

    /// Whether they do, or there is a Compose file here.
    pub fn has_project(&self) -> bool {
        self.names_project() || is_project_here()
    }
}

/// Whether this directory or the environment has a Compose project.
pub fn is_project_here() -> bool {
    let is_in_environment =
        ["COMPOSE_FILE", "COMPOSE_PROJECT_NAME"].iter().any(|name| std::env::var_os(name).is_some());

    is_in_environment || std::env::current_dir().is_ok_and(|here| compose::has_project(&here))
}

/// Performs the command.
pub async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let project = (args.names_project() || !args.is_implied).then_some(args.project);
    let global = &Global { project, ..global.clone() };

    match args.command {
        Command::Up(args) => Box::pin(stack::up::run(global, *args)).await,
        Command::Down(args) => Box::pin(stack::remove::down(global, args)).await,
        Command::Ps(args) => ps::run(global, args).await,
        Command::Logs { mut selection, services } => {
            selection.is_one_stream = true;
            show_logs(global, &selection, &services).await
        }
        Command::Exec(args) => Box::pin(container::run(global, container::Command::Exec(args))).await,
        Command::Run(args) => Box::pin(run::run(global, *args)).await,
        Command::Restart { flags, services, .. } => restart_services(global, &services, &flags).await,
        Command::Cp(args) => Box::pin(container::run(global, container::Command::Cp(args))).await,
        Command::PortForward(args) => {
            Box::pin(container::run(global, container::Command::PortForward(args))).await
        }
        Command::Config(args) => stack::project::print(global, args).await,
        Command::Env(args) => Box::pin(env::run(global, args)).await,
        Command::Stack(command) => Box::pin(stack::run(global, command)).await,
        Command::Ls(args) => stack::list::stacks(global, args).await,
    }
}

async fn show_logs(
    global: &Global,
    selection: &logs::Selection,
    services: &[String],
) -> Result<ExitCode, CommandError> {
    // It may be of another stack, or of none.
    if let ([name], None, 0) = (services, &global.project, selection.request().revision)
        && let Ok(service) = folder::service(global, name).await
    {
        let request =
            ServiceLogsRequest { service: folder::name_of(&service).to_owned(), ..selection.request() };
        return logs::print(global, selection, request, selection.prefix(), |_| true).await;
    }

    let stack = folder::stack_name(global).await?;
    stack::list::logs_of(global, selection, &stack, services)
        .await
        .map_err(|error| folder::if_not_deployed(global, &stack, error))
}

async fn restart_services(
    global: &Global,
    names: &[String],
    flags: &restart::Flags,
) -> Result<ExitCode, CommandError> {
    if names.is_empty() {
        return stack::restart::of(global, &folder::stack(global).await?, names, flags).await;
    }

    let mut services = Vec::new();
    for name in names {
        services.push(folder::service(global, name).await?);
    }
    restart::all(global, services, flags).await?.iter().for_each(|name| output::line(name));
    Ok(ExitCode::SUCCESS)
}
