//! The grammar of the command line: global options and the groups of commands.
//! Each command's own arguments are in its file under `cmd/`.
//!
//! [`Cli::command`] is the whole grammar, for help and completion. [`parse`] runs at the start of every command, so it
//! builds the large groups only if the command line names them.

mod absent;
mod help;
pub mod shortcuts;
mod stale;
mod suggestions;
#[cfg(test)]
mod tests;

pub use absent::absent;

use std::ffi::OsString;

use clap::builder::BoolishValueParser;
use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Args, CommandFactory, FromArgMatches, Subcommand};

use self::shortcuts::Shortcut;
use crate::cmd::{self, completion};
use crate::global::{Global, OnHost, Short, node_option};
use crate::output::flag;

/// A parsed command line.
#[derive(Debug)]
pub struct Cli {
    /// Options of every command.
    pub global: Global,
    /// What to do.
    pub command: Command,
}

/// Parses a command line.
pub fn parse(line: &[OsString]) -> Result<ArgMatches, clap::Error> {
    if let Some(matches) = parse_run(line) {
        return Ok(matches);
    }
    match for_parsing().try_get_matches_from(line) {
        Ok(matches) => absent::check(&matches).map(|()| matches),
        Err(error) if is_help(&error) => {
            let help = help::for_help(Cli::command()).try_get_matches_from(line).err();
            Err(help.filter(is_help).unwrap_or(error))
        }
        Err(error) => Err(suggestions::without_harmful(error)),
    }
}

/// Reads a command line as if `compose` stood before its first word.
pub fn as_compose(line: &[OsString]) -> Result<(Cli, ArgMatches), clap::Error> {
    let mut line = line.to_vec();
    line.insert(line.len().min(1), "compose".into());

    let matches = parse(&line)?;
    let mut cli = Cli::from_arg_matches(&matches)?;
    if let Command::Compose(Deferred(args)) = &mut cli.command {
        args.is_implied = true;
    }
    Ok((cli, matches))
}

/// Reads a command line. One that only Compose's grammar accepts, such as `ctl logs web db` or `ctl -p staging ps`, is read
/// as `ctl compose ...` if it names a project, or there is one here.
pub fn read(line: &[OsString]) -> Result<(Cli, ArgMatches), clap::Error> {
    let error = match parse(line) {
        Ok(matches) => return Ok((Cli::from_arg_matches(&matches)?, matches)),
        Err(error) if is_help(&error) => return Err(error),
        Err(error) => error,
    };

    let is_incomplete = error.kind() == ErrorKind::MissingRequiredArgument;
    let starts_with_project = line.get(1).is_some_and(|word| word == "-p" || word == "-f");
    match as_compose(line) {
        Ok(read) if matches!(&read.0.command, Command::Compose(Deferred(args)) if args.has_project()) => {
            Ok(read)
        }
        Err(of_compose) if starts_with_project => Err(of_compose),
        // Such as `ctl stop` alone.
        Err(of_compose)
            if is_incomplete && absent(&of_compose).is_some() && cmd::project::is_project_here() =>
        {
            Err(of_compose)
        }
        _ => Err(error),
    }
}

fn is_help(error: &clap::Error) -> bool {
    matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand)
}

/// Parses a valid `ctl run` or `ctl container run` with a grammar that has nothing else. Building the other commands takes as
/// long as starting the container.
fn parse_run(line: &[OsString]) -> Option<ArgMatches> {
    line.iter().find(|word| *word == "run")?;
    let run = || {
        clap::Command::new("run")
            .defer(|run| cmd::container::run::Args::augment_args(run).mut_args(allow_value))
    };
    let container = clap::Command::new("container").arg(node_option().global(true)).subcommand_required(true);
    Global::augment_args(clap::Command::new("ctl"))
        .mut_args(allow_value)
        .subcommand_required(true)
        .subcommands([run().arg(node_option()), container.subcommand(run())])
        .try_get_matches_from(line)
        .ok()
}

impl CommandFactory for Cli {
    fn command() -> clap::Command {
        stale::hide_where_meaningless(outline().mut_subcommands(fill_group))
    }

    fn command_for_update() -> clap::Command {
        Self::command()
    }
}

impl FromArgMatches for Cli {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let format = flag::format(matches);
        let mut matches = matches.clone();
        let mut global = Global::from_arg_matches_mut(&mut matches)?;
        global.output = format.unwrap_or(global.output);
        Ok(Self { global, command: Command::from_arg_matches_mut(&mut matches)? })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// The grammar with the [`Deferred`] groups still empty.
fn outline() -> clap::Command {
    Command::augment_subcommands(Global::augment_args(clap::Command::new("ctl")))
        .about("Manage a Roadstead cluster, or the containers on a single host")
        .long_about(None)
        .version(env!("CARGO_PKG_VERSION"))
        .propagate_version(true)
        .max_term_width(100)
        .subcommand_required(true)
        .arg_required_else_help(true)
}

/// The grammar that reads arguments. Beyond what help shows, it accepts values for switches and knows the commands
/// that are refused.
fn for_parsing() -> clap::Command {
    absent::add_to(outline())
        .arg(Arg::new("docker_version").short('v').action(ArgAction::Version).hide(true))
        .mut_args(allow_value)
        .mut_subcommands(|command| command.defer(|command| allow_switch_values(fill_group(command))))
}

/// Applies [`allow_value`] to a command, and to each subcommand once the parser reaches it.
fn allow_switch_values(command: clap::Command) -> clap::Command {
    command.mut_args(allow_value).mut_subcommands(|command| command.defer(allow_switch_values))
}

/// Lets a switch take a value, as scripts for Docker write it: `--rm=true`, `--init=false`.
fn allow_value(argument: Arg) -> Arg {
    match argument.get_action() {
        ArgAction::SetTrue => argument
            .action(ArgAction::Set)
            .num_args(0..=1)
            .require_equals(true)
            .value_name("BOOL")
            .value_parser(BoolishValueParser::new())
            .default_value("false")
            .default_missing_value("true"),
        _ => argument,
    }
}

/// A group with hundreds of options, which is left empty until [`fill_group`] adds its commands.
#[derive(Debug)]
pub struct Deferred<G>(pub G);

impl<G: FromArgMatches> FromArgMatches for Deferred<G> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        G::from_arg_matches(matches).map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.update_from_arg_matches(matches)
    }
}

impl<G: FromArgMatches> Args for Deferred<G> {
    fn augment_args(command: clap::Command) -> clap::Command {
        command.subcommand_required(true).arg_required_else_help(true)
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        command
    }
}

/// Adds the commands of a [`Deferred`] group, and leaves any other top-level command as it is.
fn fill_group(group: clap::Command) -> clap::Command {
    let add = match group.get_name() {
        "builder" => OnHost::<cmd::builder::Command>::augment_args,
        "compose" => cmd::project::Args::augment_args,
        "container" => OnHost::<cmd::container::Command>::augment_args,
        "env" => cmd::env::Args::augment_args,
        "image" => OnHost::<cmd::image::Command>::augment_args,
        "service" => cmd::service::Command::augment_subcommands,
        _ => return group,
    };
    let about = group.get_about().cloned().unwrap_or_default();
    add(group).about(about).long_about(None)
}

/// The groups of commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a single-node development cluster on this machine until Ctrl-C
    Dev(cmd::dev::Args),
    /// Build and deploy the project here, and follow its logs
    Up(Box<cmd::stack::up::Args>),
    /// Remove the services of the project here; its volumes stay
    Down(cmd::stack::remove::DownArgs),
    /// Manage a stack's variables, which every deploy lays over its .env
    Env(Deferred<cmd::env::Args>),
    /// Compose's commands for the project here, never for a host's containers
    Compose(Deferred<cmd::project::Args>),
    /// Build and deploy a Compose file to the cluster (stack deploy)
    Deploy(cmd::stack::deploy::Args),
    /// Manage stacks: applications deployed from Compose files
    #[command(subcommand)]
    Stack(cmd::stack::Command),
    /// Manage services: sets of containers that the cluster keeps running
    Service(Deferred<cmd::service::Command>),
    /// Manage routes: the HTTPS addresses of services, and their certificates
    #[command(subcommand)]
    Route(cmd::route::Command),
    /// Manage the nodes of the cluster
    #[command(subcommand)]
    Node(cmd::node::Command),
    /// Manage controllers, which store the cluster state (like Swarm managers)
    #[command(subcommand)]
    Controller(cmd::controller::Command),
    /// Manage secrets: small confidential files that only a service's tasks can read
    #[command(subcommand)]
    Secret(cmd::secret::Command),
    /// Manage configs: small configuration files for a service's tasks
    #[command(subcommand, mut_subcommands(cmd::secret::for_configs))]
    Config(cmd::secret::Command),
    /// Manage users and their access to the cluster
    #[command(subcommand)]
    User(cmd::user::Command),
    /// Manage the providers of single sign-on
    #[command(subcommand)]
    Issuer(cmd::issuer::Command),
    /// Show the audit log of the cluster
    #[command(subcommand)]
    Audit(cmd::audit::Command),
    /// Manage the cluster: settings, join tokens, backups and certificates
    #[command(subcommand)]
    Cluster(cmd::cluster::Command),
    /// Manage contexts, which select the cluster that ctl connects to
    #[command(subcommand)]
    Context(cmd::context::Command),
    /// Manage standalone containers on this host or on a node
    Container(Deferred<OnHost<cmd::container::Command>>),
    /// Manage images on this host or on a node
    Image(Deferred<OnHost<cmd::image::Command>>),
    /// Manage the volumes of a host or of the cluster, and their snapshots and backups
    Volume(OnHost<cmd::volume::Command>),
    /// Manage the networks of a host, and the cluster's overlay networks
    Network(OnHost<cmd::network::Command>),
    /// Manage the build cache on this host or on a node
    Builder(Deferred<OnHost<cmd::builder::Command>>),
    /// Show information, events and disk usage of a host, and remove unused data
    System(OnHost<cmd::system::Command>),
    /// List containers, or the tasks of the project here (container ls)
    Ps(Short<cmd::container::ListArgs>),
    /// List images (image ls)
    Images(Short<cmd::image::ListArgs>),
    /// Remove images (image rm)
    Rmi(Short<cmd::image::RemoveArgs>),
    /// Stream events from a host, or from the whole cluster
    Events(Short<cmd::events::Args>),
    /// Show the health of the cluster, and what to do about each problem
    Status(cmd::status::Args),
    /// Manage alerts: messages about problems that last
    #[command(subcommand)]
    Alert(cmd::alert::Command),
    /// Manage the cluster's own image registry
    #[command(subcommand)]
    Registry(cmd::registry::Command),
    /// Manage the rules for which images may run
    #[command(subcommand)]
    Trust(cmd::trust::Command),
    /// Back up and restore the cluster, a stack or a volume
    #[command(subcommand)]
    Backup(cmd::backup::Command),
    /// Watch and manage the cluster in the terminal, or list a container's processes
    Top(Short<cmd::top::Args>),
    /// Open the dashboard in a browser
    Dashboard(cmd::dashboard::Args),
    /// Collect what a bug report needs into one archive, without secrets
    Support(cmd::support::Args),
    /// Show details of containers, images, networks or volumes
    Inspect(Short<cmd::inspect::Args>),
    /// Show system information about a host, including missing features
    Info(Short<cmd::info::Args>),
    /// Show the versions of ctl, the agent and the controller
    Version(Short<cmd::version::Args>),
    /// Log in to a registry and save the credentials
    Login(Short<cmd::login::LoginArgs>),
    /// Log out of a registry and remove the saved credentials
    Logout(cmd::login::LogoutArgs),
    /// Import a Docker Swarm as stack files (import swarm), or an image (import FILE)
    Import(Short<cmd::import::Args>),
    /// Print a shell completion script
    Completion(completion::Args),
    /// A command of `ctl container` or `ctl image` without that word.
    #[command(flatten)]
    Shortcut(Shortcut),
}
