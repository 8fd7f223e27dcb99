//! What is mounted into a container: `--volume`, `--mount`, `--tmpfs`, `--read-only`.
//!
//! The notation is [`container_spec::mount`]'s; the agent judges the rest. Relative
//! paths are those of this command, so they are made absolute before they leave.

use container_spec::mount::{self, long, short};
use container_spec::task::TaskOptions;

use super::shared::{replace, set};
use crate::error::{CommandError, Kind};
use crate::output;

/// Mounts and volumes.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Mounts")]
pub(super) struct Mounts {
    /// Mount a volume or bind-mount a host path: [SOURCE:]TARGET[:OPTIONS]
    #[arg(long, short = 'v', value_name = "VOLUME")]
    volume: Vec<String>,
    /// Add a mount: type=bind|volume|tmpfs|image,source=...,target=...[,readonly]...
    #[arg(long, value_name = "MOUNT")]
    mount: Vec<String>,
    /// Mount a tmpfs (in-memory file system): TARGET[:OPTIONS]
    #[arg(long, value_name = "TARGET")]
    tmpfs: Vec<String>,
    /// Driver for volumes created by --volume: local (the default), or a volume plugin
    #[arg(long, value_name = "DRIVER", default_value = "", hide_default_value = true)]
    volume_driver: String,
    /// Make the container's root file system read-only
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", hide_possible_values = true)]
    read_only: Option<bool>,
}

impl Mounts {
    pub(super) fn change(&self, options: &mut TaskOptions) -> Result<(), CommandError> {
        set(&mut options.read_only, self.read_only.as_ref());
        if self.volume.is_empty() && self.mount.is_empty() && self.tmpfs.is_empty() {
            return Ok(());
        }
        let mut mounts = Vec::new();
        let directory = std::env::current_dir().map_err(|error| {
            CommandError::new(Kind::Environment, format!("the current directory: {error}"))
        })?;
        for text in &self.volume {
            let short::Parsed { mut mount, labelled } =
                short::parse(text, Some(&directory)).map_err(|error| usage(error.into()))?;
            if mount.kind == mount::Kind::Volume {
                mount.volume.driver.clone_from(&self.volume_driver);
            }
            if labelled {
                output::note(&format!(
                    "{text}: z and Z do nothing, as this host has no SELinux labels to set"
                ));
            }
            mounts.push(mount);
        }
        for text in &self.mount {
            mounts.push(long::parse(text, &directory).map_err(|error| usage(error.into()))?);
        }
        for text in &self.tmpfs {
            let (target, options) = text.split_once(':').unwrap_or((text, ""));
            mounts.push(short::tmpfs(target, options));
        }
        replace(&mut options.mounts, &mounts, |mount| mount.target.clone());
        Ok(())
    }
}

fn usage(message: String) -> CommandError {
    CommandError::new(Kind::Usage, message).hint("mount syntax:  ctl container run --help")
}
