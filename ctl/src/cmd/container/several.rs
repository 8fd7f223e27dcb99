//! Doing the same to several containers: a line for each that it was done to,
//! an error for each it was not, and a failed command if there was one.

use std::process::ExitCode;

use crate::error::{CommandError, Kind};
use crate::output;

/// Names or ids of containers.
#[derive(Debug, clap::Args)]
pub(super) struct Containers {
    /// Container names, IDs or unique ID prefixes
    #[arg(required = true, value_name = "CONTAINER")]
    pub(super) containers: Vec<String>,
}

impl Containers {
    /// The container, if one alone was named.
    pub(super) fn one(&mut self) -> Option<&mut String> {
        if let [one] = self.containers.as_mut_slice() { Some(one) } else { None }
    }
}

/// Does it to each container in turn. One failure alone is the command's own.
///
/// # Errors
/// The failure, when there is one container; [`Kind::Internal`] is left to what several failures become.
pub(super) async fn each(
    containers: Vec<String>,
    act: impl AsyncFn(String) -> Result<(), tonic::Status>,
) -> Result<ExitCode, CommandError> {
    let is_one = containers.len() == 1;
    let mut failures = Failures::default();
    for container in containers {
        match act(container.clone()).await {
            Ok(()) => output::line(&container),
            Err(status) if is_one => return Err(status.into()),
            Err(status) => failures.add(&container, status.into())?,
        }
    }
    Ok(failures.exit_code())
}

/// Whether any failure has been printed.
#[derive(Debug, Default)]
pub(in crate::cmd) struct Failures {
    any: bool,
}

impl Failures {
    /// Prints a failure, so that the command can continue with the next object.
    ///
    /// # Errors
    /// The failure itself if the agent cannot be reached, since the other objects would fail too.
    pub(in crate::cmd) fn add(&mut self, object: &str, error: CommandError) -> Result<(), CommandError> {
        if error.kind == Kind::Unavailable {
            return Err(error);
        }
        self.any = true;
        // An error for a missing object names it already.
        let about = if error.kind == Kind::NotFound { String::new() } else { format!("{object}: ") };
        output::fail(&CommandError { message: format!("{about}{}", error.message), ..error });
        Ok(())
    }

    /// 1 if anything failed, as with Docker.
    pub(in crate::cmd) fn exit_code(&self) -> ExitCode {
        if self.any { ExitCode::from(Kind::Internal.exit_code()) } else { ExitCode::SUCCESS }
    }
}
