//! `ctl completion`: a completion script on stdout.

use std::process::ExitCode;

use clap_complete::Shell;
use clap_complete::env::Shells;

use crate::error::CommandError;
use crate::output;

/// Print a shell completion script
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Shell to print the script for
    #[arg(value_enum)]
    shell: Shell,
}

/// Prints the script.
pub fn run(args: &Args) -> Result<ExitCode, CommandError> {
    let script = script(&args.shell.to_string()).map_err(|error| {
        CommandError::internal(format!("cannot generate a completion script for {}: {error}", args.shell))
    })?;
    // A closed pipe is not an error of ours.
    let _ = output::bytes(&script, false);
    Ok(ExitCode::SUCCESS)
}

/// Set by the scripts of [`script`]: the shell that asks.
pub(crate) const VARIABLE: &str = "ROADSTEAD_COMPLETE";

/// The script that makes a shell ask.
pub(crate) fn script(shell: &str) -> std::io::Result<Vec<u8>> {
    let name = crate::program_name();
    let mut script = Vec::new();
    match Shells::builtins().completer(shell) {
        Some(shell) => shell.write_registration(VARIABLE, name, name, name, &mut script)?,
        None => return Err(std::io::ErrorKind::NotFound.into()),
    }
    Ok(script)
}
