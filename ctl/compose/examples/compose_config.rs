//! Prints a project as `docker compose config --format json` does, for tests/clients/compose_config.py.
//! Arguments are files. Warnings and the findings of the translation go to standard error.

use std::io::Write;
use std::process::ExitCode;

fn run() -> Result<(), Box<dyn std::error::Error>> {
    let project = compose::load(&compose::Options {
        files: std::env::args_os().skip(1).map(Into::into).collect(),
        environment: std::env::vars().collect(),
        ..compose::Options::default()
    })?;
    writeln!(std::io::stdout(), "{:#}", project.to_json())?;
    project.warnings().iter().for_each(|warning| eprintln!("warning: {warning}"));
    match compose::translate(&project) {
        Ok(translated) => {
            for finding in translated.findings {
                eprintln!("{}: {finding}", if finding.is_error { "error" } else { "warning" });
            }
        }
        Err(error) => eprintln!("error: {error}"),
    }
    Ok(())
}

fn main() -> ExitCode {
    run().map_err(|error| eprintln!("{error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
