//! `ctl dev` on macOS and Windows, where no agent runs.

use std::process::ExitCode;

use crate::error::{CommandError, Kind};

/// Run a single-node development cluster (Linux only)
#[derive(Debug, clap::Args)]
pub struct Args {
    #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
    _ignored: Vec<String>,
}

/// Says where it runs.
///
/// # Errors
/// Always.
#[expect(clippy::unused_async, reason = "as on Linux")]
pub async fn run(_: Args) -> Result<ExitCode, CommandError> {
    Err(CommandError::new(Kind::Environment, "containers run on Linux, and this machine is not Linux")
        .hint("run the engine in a virtual machine (Lima on macOS, WSL 2 on Windows); see \"An engine on a laptop\" in the guide"))
}
