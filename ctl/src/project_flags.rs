//! The options that choose a Compose project, as `docker compose` has them.

use std::path::PathBuf;

use crate::error::{CommandError, Kind};

/// Which Compose files to read
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args)]
pub struct ProjectFlags {
    /// Compose file; repeat to merge several (default: compose.yaml in this or a parent directory)
    #[arg(long = "file", short = 'f', short_alias = 'c', alias = "compose-file", value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Directory that relative paths start from (default: that of the first file)
    #[arg(long, value_name = "DIR")]
    pub project_directory: Option<PathBuf>,
    /// Read variables for interpolation from this file instead of .env
    #[arg(long, value_name = "FILE")]
    pub env_file: Vec<PathBuf>,
    /// Also deploy the services of this profile
    #[arg(long, value_name = "NAME")]
    pub profile: Vec<String>,
    /// Stack name, as in docker compose -p
    #[arg(long, short = 'p', value_name = "STACK")]
    pub project_name: Option<String>,
}

impl ProjectFlags {
    /// These options, added to those that stood before the command's name.
    #[must_use]
    pub fn after(&self, earlier: Option<&Self>) -> Self {
        let mut all = earlier.cloned().unwrap_or_default();

        all.files.extend_from_slice(&self.files);
        all.env_file.extend_from_slice(&self.env_file);
        all.profile.extend_from_slice(&self.profile);
        all.project_directory = self.project_directory.clone().or(all.project_directory);
        all.project_name = self.project_name.clone().or(all.project_name);
        all
    }

    /// The options that name the files and the stack, each after a space, for a command that a message advises.
    pub fn words(&self) -> String {
        let files =
            self.files.iter().map(|file| format!(" -f {}", dashboard::shell(&[file.to_string_lossy()])));

        files.chain(self.project_name.iter().map(|name| format!(" -p {name}"))).collect()
    }

    /// What the loader needs, with this process's directory and environment.
    pub fn options(&self) -> Result<compose::Options, CommandError> {
        let working_dir = std::env::current_dir().map_err(|error| {
            CommandError::new(Kind::Environment, format!("cannot read the current directory: {error}"))
        })?;
        let environment = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));

        Ok(compose::Options {
            working_dir,
            files: self.files.clone(),
            project_name: self.project_name.clone(),
            project_dir: self.project_directory.clone(),
            env_files: self.env_file.clone(),
            profiles: self.profile.clone(),
            environment: environment.collect(),
            ..compose::Options::default()
        })
    }
}
