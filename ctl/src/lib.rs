//! What runs here: one command of `ctl`, from its arguments to its exit code.
//!
//! - [`cli`] is the grammar; [`cmd`] has one file per command: its arguments,
//!   its help text and the function that performs it.
//! - [`global`] has the options that all commands share; `dispatch` calls the one that was named.
//! - [`ctl_client`] connects, builds, deploys and follows; [`client`] hands it the global options.
//! - [`output`] owns the terminal: data goes to stdout, all else to stderr.
//! - `complete` answers shells that complete a line.
//! - `archive` reads and writes files of this machine for `container cp`.
//! - [`error`] turns every failure into a message, hints and an exit code.
//!
//! Deliberately absent: any decision of the cluster. `ctl` validates nothing
//! that the controller validates, and keeps no state but its contexts.
#![forbid(unsafe_code)]

pub mod archive;
pub mod cli;
pub mod client;
pub mod cmd;
mod complete;
pub mod credentials;
mod dispatch;
pub mod global;
pub mod moment;
pub mod output;
pub mod project_flags;
mod signal;
pub mod telemetry;
pub mod terminal;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::CommandFactory;
pub use ctl_client::{context, error, platform, ssh};
use tracing::Instrument;

/// Which of its two names the client was started by.
pub fn program_name() -> &'static str {
    let program = std::path::PathBuf::from(std::env::args_os().next().unwrap_or_default());
    if program.file_stem().is_some_and(|name| name == "roadstead") { "roadstead" } else { "ctl" }
}

/// Runs the command line of this process and returns its exit code.
pub fn run() -> ExitCode {
    let line: Vec<_> = std::env::args_os().collect();
    if let Some(code) = complete::answer(&line) {
        return code;
    }
    let (cli, matches) = match cli::read(&line) {
        Ok(read) => read,
        Err(error) => return misread(&line, &error),
    };
    let name = command_name(&matches);
    // Most commands wait for one answer and need no further threads. The exporter of traces does: the last spans are sent
    // while this one waits.
    let mut builder = match telemetry::exports() {
        true => tokio::runtime::Builder::new_multi_thread(),
        false => tokio::runtime::Builder::new_current_thread(),
    };
    let runtime = match builder.enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            output::fail(&error::CommandError::internal(format!("cannot start: {error}")));
            return ExitCode::FAILURE;
        }
    };
    let outcome = runtime.block_on(async {
        cmd::trust::refuse_content_trust(&matches)?;
        let telemetry = telemetry::start();
        let span = telemetry::command_span(&name);
        let outcome = Box::pin(dispatch::run(cli, &line).instrument(span.clone())).await;
        if let Err(error) = &outcome {
            telemetry::record_failure(&span, &error.to_string());
        }
        drop(span);
        telemetry.finish();
        outcome
    });
    // A read of standard input may still be blocked in a thread; nothing waits for it.
    runtime.shutdown_background();
    match outcome.and_then(|code| output::lost().map_or(Ok(code), Err)) {
        Ok(code) => code,
        Err(error) => {
            output::fail(&error);
            ExitCode::from(exit_code(error.kind, &name))
        }
    }
}

/// The exit code after a command such as "ctl container run" has failed. Commands that pass on the exit code of a
/// container's program use 125 for their own failures, as Docker does, so that scripts can tell the two apart.
fn exit_code(kind: error::Kind, command: &str) -> u8 {
    use error::Kind::{NoProgram, NotExecutable, Run};
    let verb = command.strip_prefix("ctl container ").or(command.strip_prefix("ctl "));
    match (verb, kind) {
        (_, NotExecutable | NoProgram) => kind.exit_code(),
        (Some("run" | "create" | "exec" | "service run" | "compose run" | "compose exec"), _) => {
            Run.exit_code()
        }
        _ => kind.exit_code(),
    }
}

/// Says what is wrong with a command line, or shows the help that was asked for.
fn misread(line: &[OsString], error: &clap::Error) -> ExitCode {
    if !error.use_stderr() {
        // Nobody may be reading it.
        let _ = error.print();
        return ExitCode::SUCCESS;
    }
    match cli::absent(error) {
        Some(absent) => output::fail(&absent),
        None => output::misread(error),
    }
    let partly = cli::Cli::command().ignore_errors(true).try_get_matches_from(line);
    let name = partly.map(|matches| command_name(&matches)).unwrap_or_default();
    ExitCode::from(exit_code(error::Kind::Usage, &name))
}

/// The words that choose the command, without its arguments: they may be secret.
fn command_name(matches: &clap::ArgMatches) -> String {
    let mut words = vec!["ctl"];
    let mut level = matches;
    while let Some((word, below)) = level.subcommand() {
        words.push(word);
        level = below;
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_named_without_its_arguments() {
        let line = ["ctl", "-o", "json", "container", "run", "-e", "PASSWORD=x", "image", "sh"];
        let matches = cli::parse(&line.map(Into::into));
        assert_eq!(matches.map(|matches| command_name(&matches)).ok().as_deref(), Some("ctl container run"));
    }

    #[test]
    fn a_failure_to_run_a_container_differs_from_the_exit_code_of_its_program() {
        use error::Kind::{NoProgram, NotExecutable, NotFound, Usage};
        for command in ["ctl run", "ctl exec", "ctl create", "ctl container create", "ctl service run"] {
            let codes = [Usage, NotFound, NotExecutable, NoProgram].map(|kind| exit_code(kind, command));
            assert_eq!(codes, [125, 125, 126, 127], "{command}");
        }
        assert_eq!(["ctl container rm", "ctl volume create"].map(|name| exit_code(NotFound, name)), [3, 3]);
    }

    #[test]
    fn a_mistake_counts_as_one_of_the_command_it_is_in() {
        let code = |line: &str| {
            let line: Vec<OsString> = line.split(' ').map(Into::into).collect();
            let error = cli::parse(&line).expect_err("it makes no sense");
            format!("{:?}", misread(&line, &error))
        };
        let code_of = |code: u8| format!("{:?}", ExitCode::from(code));
        for line in
            ["ctl run --nonsense image", "ctl container run", "ctl container exec c", "ctl exec --env"]
        {
            assert_eq!(code(line), code_of(125), "{line}");
        }
        for line in ["ctl ps --nonsense", "ctl nonsense run", "ctl", "ctl container", "ctl volume rm"] {
            assert_eq!(code(line), code_of(2), "{line}");
        }
        assert_eq!(code("ctl run --help"), code_of(0));
    }
}
