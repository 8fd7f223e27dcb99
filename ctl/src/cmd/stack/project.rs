//! Reads the Compose files that the command line names.

use std::path::PathBuf;
use std::process::ExitCode;

use compose::{Options, Project, Translated};

use crate::error::{CommandError, Kind};
use crate::output;

/// Which Compose files to read
#[derive(Debug, Clone, clap::Args)]
pub struct Files {
    /// Compose file; repeat to merge several (default: compose.yaml in this or a parent directory)
    #[arg(long = "file", short = 'f', short_alias = 'c', alias = "compose-file", value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Directory that relative paths start from (default: that of the first file)
    #[arg(long, value_name = "DIR")]
    project_directory: Option<PathBuf>,
    /// Read variables for interpolation from this file instead of .env
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Also deploy the services of this profile
    #[arg(long, value_name = "NAME")]
    profile: Vec<String>,
    /// Stack name, as in docker compose -p
    #[arg(long, short = 'p', value_name = "STACK", conflicts_with = "stack")]
    project_name: Option<String>,
    /// Stack name (default: `name` in the file, else the name of its directory)
    stack: Option<String>,
}

impl Files {
    /// Merges and interpolates them.
    ///
    /// # Errors
    /// What is wrong, with file and line.
    pub(super) fn load(&self) -> Result<Project, CommandError> {
        let working_dir = std::env::current_dir().map_err(|error| {
            CommandError::new(Kind::Environment, format!("cannot read the current directory: {error}"))
        })?;
        let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            name.into_string().ok().zip(value.into_string().ok())
        };
        let options = Options {
            working_dir,
            files: self.files.clone(),
            project_name: self.stack.clone().or_else(|| self.project_name.clone()),
            project_dir: self.project_directory.clone(),
            env_files: self.env_file.clone(),
            profiles: self.profile.clone(),
            environment: std::env::vars_os().filter_map(text).collect(),
        };
        compose::load(&options).map_err(|error| invalid(error.to_string()))
    }
}

/// The project as a stack.
///
/// # Errors
/// The keys that a cluster cannot honor and the application needs, with their lines.
pub(super) fn translate(project: &Project) -> Result<Translated, CommandError> {
    let translated = compose::translate(project).map_err(|error| invalid(error.to_string()))?;
    let errors = translated.findings.iter().filter(|finding| finding.is_error);
    let errors: Vec<String> = errors.map(ToString::to_string).collect();
    if !errors.is_empty() {
        let error = invalid(format!("{} cannot run on a cluster as it is written", project.name()));
        return Err(errors.into_iter().fold(error, CommandError::hint));
    }
    // A forgotten --profile would otherwise remove all that runs.
    if translated.spec.services.is_empty() {
        return Err(invalid(format!("{} has no service to deploy", project.name()))
            .hint("services that have profiles need --profile NAME")
            .hint(format!("to remove the stack:  ctl stack rm {}", project.name())));
    }
    Ok(translated)
}

/// An error about the value at `path`, with its file and line.
pub(super) fn located(project: &Project, path: &[&str], mut error: CommandError) -> CommandError {
    let place = project.position(path).map(|position| format!("{position}: ")).unwrap_or_default();
    error.message = format!("{place}{}: {}", path.join("."), error.message);
    error
}

fn invalid(message: String) -> CommandError {
    CommandError::new(Kind::Invalid, message)
}

/// `ctl stack config`.
///
/// # Errors
/// As [`Files::load`].
pub(super) fn print(files: &Files) -> Result<ExitCode, CommandError> {
    let project = files.load()?;
    output::warnings(project.warnings());
    output::json(&project.to_json());
    Ok(ExitCode::SUCCESS)
}
