//! `ctl top`: the cluster on a live screen or, as in Docker, the processes of a container.

use std::io::IsTerminal;
use std::process::ExitCode;

use super::container;
use crate::context::Config;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Format};
use crate::signal::Signal;

/// Watch and manage the cluster in the terminal, or list a container's processes
#[derive(Debug, clap::Args)]
pub struct Args {
    /// List the processes of this container or task instead (container top)
    container: Option<String>,
    /// Options for ps, as in Docker; not supported.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    options: Vec<String>,
    /// Disable the keys that scale services and open shells
    #[arg(long, conflicts_with = "container")]
    read_only: bool,
}

/// Shows the cluster until the user quits, or a signal arrives.
///
/// # Errors
/// Without a terminal or a cluster.
pub async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    if let Some(container) = args.container {
        let args = container::TopArgs { container, options: args.options };
        return container::run(global, container::Command::Top(args)).await;
    }
    if global.node.is_some() {
        return Err(CommandError::new(Kind::Usage, "--node needs a container, whose processes are listed")
            .hint("for the tasks of a node, run `ctl top` and press 4"));
    }
    if global.output == Format::Json
        || !output::is_drawable(&std::io::stdout())
        || !std::io::stdin().is_terminal()
    {
        return Err(CommandError::new(
            Kind::Usage,
            "without a container, `ctl top` needs a terminal and prints no data",
        )
        .hint("in scripts, use:  ctl status --output json"));
    }
    let config = Config::known()?;
    config
        .select(global.context.as_deref())
        .map_err(|error| error.hint("for a host's containers:  ctl stats"))?;
    let failed = |error| CommandError::new(Kind::Environment, format!("cannot start: {error}"));
    let options = ctl_top::Options {
        // By name, so that `ctl context use` in another terminal does not redirect this screen's actions.
        context: global.context.clone().unwrap_or(config.current),
        is_read_only: args.read_only,
        ctl: std::env::current_exe().map_err(failed)?,
    };
    let mut signals = Vec::new();
    for signal in [Signal::Hangup, Signal::Interrupt, Signal::Quit, Signal::Terminate] {
        let mut listener = signal.listen()?;
        signals.push(Box::pin(async move {
            listener.recv().await;
            ExitCode::from(signal.exit_code())
        }));
    }
    tokio::select! {
        outcome = ctl_top::run(options) => outcome.map(|()| ExitCode::SUCCESS),
        (code, ..) = futures::future::select_all(signals) => Ok(code),
    }
}
