//! `ctl compose run`: `ctl service run` with the flags and defaults of Compose.

use std::process::ExitCode;

use crate::cmd::container::options::notation;
use crate::cmd::container::options::refused::{List, Refusal, Refused, switch, valued};
use crate::cmd::{folder, program, service};
use crate::error::CommandError;
use crate::global::Global;
use crate::terminal;

/// Run a one-off command with a service's image, settings and data
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Run the command in the background and print the name of its job, which stays until `ctl service rm`
    #[arg(long, short = 'd')]
    detach: bool,
    /// Allocate no pseudo-terminal; by default there is one if this is a terminal
    #[arg(long, short = 'T', alias = "no-TTY")]
    no_tty: bool,
    /// Set an environment variable: NAME=VALUE
    #[arg(long, short = 'e', value_name = "VARIABLE", value_parser = notation::env)]
    env: Vec<String>,
    /// Override the service's entrypoint
    #[arg(long)]
    entrypoint: Option<String>,
    /// Run as this user: UID[:GID], or a user name defined in the image
    #[arg(long, short = 'u')]
    user: Option<String>,
    /// Working directory inside the container
    #[arg(long, short = 'w')]
    workdir: Option<String>,
    /// What is so anyway.
    #[command(flatten)]
    _accepted: Accepted,
    /// Options of Compose's that are refused.
    #[command(flatten)]
    refused: Refused<OfRun>,
    /// Service name, then an optional command and arguments that replace its own; options after the service go to
    /// the command
    #[arg(value_names = ["SERVICE", "COMMAND"], num_args = 1.., required = true, trailing_var_arg = true)]
    service: Vec<String>,
}

/// Options of Compose's that ask for what happens anyway
#[derive(Debug, clap::Args)]
struct Accepted {
    /// Remove the container when it exits; that always happens
    #[arg(long = "rm")]
    _rm: bool,
    #[arg(long = "interactive", short = 'i', hide = true)]
    _interactive: bool,
    #[arg(long = "tty", short = 't', hide = true)]
    _tty: bool,
    #[arg(long = "no-deps", hide = true)]
    _no_deps: bool,
    #[arg(long = "quiet", short = 'q', alias = "quiet-pull", hide = true)]
    _quiet: bool,
}

#[derive(Debug, Default)]
struct OfRun;

const NO_PORTS: &str =
    "a one-off command publishes no ports; start it with -d, and use  ctl port-forward JOB PORT";

impl List for OfRun {
    const ALL: &'static [Refusal] = &[
        switch("build", "it runs the image that is deployed; deploy first with `ctl up -d`, or put a migration into pre_start"),
        valued("name", "its job is named after the service"),
        valued("publish", NO_PORTS).short('p'),
        switch("service-ports", NO_PORTS).short('P'),
        valued("volume", "it runs on a node, with the service's own mounts; send files on standard input, or with `ctl cp`").short('v'),
    ];
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    args.refused.check()?;
    let (name, mut command) = program::split(args.service);
    // As for `ctl service run`.
    if command.first().is_some_and(|first| first == "--") {
        command.remove(0);
    }

    let args = service::run::Args {
        interactive: !args.detach,
        tty: !args.detach && !args.no_tty && terminal::is_interactive(),
        are_streams_optional: true,
        detach: args.detach,
        env: args.env,
        entrypoint: args.entrypoint,
        user: args.user,
        workdir: args.workdir,
        node: None,
        rm: false,
        service: folder::name_of(&folder::service(global, &name).await?).to_owned(),
        command,
    };
    service::run::run(global, args).await
}
