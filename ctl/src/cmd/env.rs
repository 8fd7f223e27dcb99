//! `ctl env`: the variables of a stack, one at a time. `change` edits them, `offer` deploys the result, `show` prints them.

mod change;
mod offer;
mod show;

use std::path::PathBuf;
use std::process::ExitCode;

use container_spec::variables::file_key;
use ctl_client::Target;
use proto::v1::{ChangeVariablesRequest, GetVariablesRequest, PruneVariablesRequest, StackVariables};
use tonic::{Code, Response, Status};

use super::folder;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::project_flags::ProjectFlags;
use crate::terminal;

/// Manage a stack's variables, which every deploy lays over its .env
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Stack name (default: that of the Compose file in this or a parent directory)
    #[arg(long = "project-name", short = 'p', global = true, alias = "stack", value_name = "STACK")]
    stack: Option<String>,
    /// Compose file that tells the stack and its env files
    #[arg(long = "file", short = 'f', global = true, value_name = "FILE")]
    compose_files: Vec<PathBuf>,
    /// The variables that all previews of the stack get; they never get the stack's own
    #[arg(long, global = true)]
    previews: bool,
    /// Use the variables for this `env_file` of the Compose file, instead of those for .env
    #[arg(long = "env-file", global = true, value_name = "FILE")]
    of_file: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// List the variables; values that look secret are hidden
    #[command(visible_alias = "list")]
    Ls {
        /// Show all values
        #[arg(long)]
        reveal: bool,
    },
    /// Print the value of one variable
    Get {
        /// Its name
        name: String,
    },
    /// Set variables, and leave the others as they are
    Set(change::SetArgs),
    /// Remove variables; the repository's own values apply again
    #[command(visible_alias = "rm")]
    Unset(change::UnsetArgs),
    /// Set the variables of an env file, and leave the others as they are
    Import(change::ImportArgs),
    /// List the changes: what, when and by whom
    History,
    /// Undo the last change, or return to an earlier version
    Undo(change::UndoArgs),
    /// Deploy the changes that the stack does not have yet
    Deploy(offer::Flags),
    /// Delete all earlier versions, as after a password has leaked
    Prune {
        /// Do not ask for confirmation
        #[arg(long, short = 'y', alias = "force")]
        yes: bool,
    },
}

/// One set of variables.
#[derive(Debug)]
struct Set {
    /// With the project that was named.
    global: Global,
    stack: String,
    of_previews: bool,
    /// The key of the env file that was named.
    file: Option<String>,
}

impl Set {
    async fn get(&self) -> Result<StackVariables, CommandError> {
        let request = GetVariablesRequest { stack: self.stack.clone(), of_previews: self.of_previews };
        answer(Target::from(&self.global).variables().await?.get_variables(request).await)
    }

    async fn change(&self, request: ChangeVariablesRequest) -> Result<StackVariables, CommandError> {
        let request =
            ChangeVariablesRequest { stack: self.stack.clone(), of_previews: self.of_previews, ..request };
        answer(Target::from(&self.global).variables().await?.change_variables(request).await)
    }

    async fn prune(&self) -> Result<StackVariables, CommandError> {
        let request = PruneVariablesRequest { stack: self.stack.clone(), of_previews: self.of_previews };
        answer(Target::from(&self.global).variables().await?.prune_variables(request).await)
    }

    /// The project here, if there is one. It may be deployed under another name.
    fn project(&self) -> Option<compose::Identity> {
        compose::identify(&self.global.project.as_ref()?.options().ok()?).ok()
    }

    /// `ctl env VERB` with the options that select this set.
    fn command(&self, verb: &str) -> String {
        format!("ctl env {verb} -p {}{}", self.stack, if self.of_previews { " --previews" } else { "" })
    }
}

impl std::fmt::Display for Set {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{}", if self.of_previews { "the previews of " } else { "" }, self.stack)
    }
}

fn answer(answer: Result<Response<StackVariables>, Status>) -> Result<StackVariables, CommandError> {
    match answer {
        Err(status) if status.code() == Code::Unimplemented => {
            Err(CommandError::new(Kind::Conflict, "the controllers are too old for variables")
                .hint("upgrade them first"))
        }
        answer => Ok(answer?.into_inner()),
    }
}

/// Performs the command.
pub async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let project =
        ProjectFlags { files: args.compose_files, project_name: args.stack, ..ProjectFlags::default() };
    let global = Global { project: Some(project.after(global.project.as_ref())), ..global.clone() };
    let stack = folder::stack_name(&global).await?;

    let mut set = Set { global, stack, of_previews: args.previews, file: None };
    if let Some(path) = &args.of_file {
        set.file = Some(key_of(&set, path)?);
    }

    match args.command {
        Command::Ls { reveal } => show::list(&set, reveal).await?,
        Command::Get { name } => show::value(&set, &name).await?,
        Command::History => show::history(&set).await?,
        Command::Set(args) => change::set(&set, args).await?,
        Command::Unset(args) => change::unset(&set, args).await?,
        Command::Import(args) => change::import(&set, args).await?,
        Command::Undo(args) => change::undo(&set, args).await?,
        Command::Deploy(flags) => offer::deploy(&set, &flags).await?,
        Command::Prune { yes } => {
            if !yes
                && !terminal::confirm(&format!(
                    "This deletes the earlier values of {set} for good. Continue?"
                ))?
            {
                return Err(CommandError::internal("cancelled; nothing was deleted"));
            }
            show::result(&set, &set.prune().await?, "earlier versions are deleted");
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// An env file is known by its path from the project's directory. A path from this directory is understood too.
fn key_of(set: &Set, path: &std::path::Path) -> Result<String, CommandError> {
    let from_here =
        set.project().zip(std::path::absolute(path).ok()).and_then(|(project, path)| project.env_file(&path));

    match from_here {
        Some(key) => Ok(key),
        None => file_key(&path.to_string_lossy()).map_err(|rule| super::usage(rule.to_string())),
    }
}
