//! Reads the Compose files that the command line names.

use std::path::PathBuf;
use std::process::ExitCode;

use ctl_client::Project;

use crate::cmd::container::options::refused::{List, Refusal, Refused, switch};
use crate::error::{CommandError, Kind};
use crate::output;

/// Which Compose files to read
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Files {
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
    /// Make it the preview STACK-LABEL, which has its own hosts and data, and expires
    #[arg(long, value_name = "LABEL")]
    preview: Option<String>,
    /// Stack name (default: `name` in the file, else the name of its directory)
    stack: Option<String>,
}

impl Files {
    /// Merges and interpolates them.
    pub(super) fn load(&self) -> Result<Project, CommandError> {
        let working_dir = std::env::current_dir().map_err(|error| {
            CommandError::new(Kind::Environment, format!("cannot read the current directory: {error}"))
        })?;
        let variables = std::env::vars_os();
        let environment =
            variables.filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        Project::load(&compose::Options {
            working_dir,
            files: self.files.clone(),
            project_name: self.stack.clone().or_else(|| self.project_name.clone()),
            project_dir: self.project_directory.clone(),
            env_files: self.env_file.clone(),
            profiles: self.profile.clone(),
            environment: environment.collect(),
            preview: self.preview.clone(),
            repository: None,
        })
    }
}

/// Print the Compose model after merging and interpolation, as JSON
#[derive(Debug, clap::Args)]
pub struct ConfigArgs {
    /// The Compose files.
    #[command(flatten)]
    files: Files,
    /// Options of Docker's that are refused.
    #[command(flatten)]
    refused: Refused<OfConfig>,
}

#[derive(Debug, Default)]
struct OfConfig;

impl List for OfConfig {
    const ALL: &'static [Refusal] = &[switch(
        "skip-interpolation",
        "files are checked and merged only after their variables are replaced",
    )];
}

/// `ctl stack config`.
pub(super) fn print(args: &ConfigArgs) -> Result<ExitCode, CommandError> {
    args.refused.check()?;
    let project = args.files.load()?;
    output::warnings(project.warnings());
    output::json(&project.to_json());
    Ok(ExitCode::SUCCESS)
}
