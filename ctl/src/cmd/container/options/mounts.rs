//! What is mounted into a container: `--volume`, `--mount`, `--tmpfs`, `--volumes-from`, `--read-only`.
//!
//! The notation is [`container_spec::mount`]'s; the agent judges the rest. Relative
//! paths are those of this command, so they are made absolute before they leave.

use container_spec::mount::{self, long, short};
use proto::v1::{CreateContainerRequest, Mount};

use crate::error::{CommandError, Kind};
use crate::output;

/// Mounts and volumes.
#[derive(Debug, clap::Args)]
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
    /// Mount the volumes of another container: CONTAINER[:ro]
    #[arg(long, value_name = "CONTAINER")]
    volumes_from: Vec<String>,
    /// Driver for volumes created by --volume; only local is supported
    #[arg(long, value_name = "DRIVER", default_value = "", hide_default_value = true)]
    volume_driver: String,
    /// Make the container's root file system read-only
    #[arg(long)]
    read_only: bool,
}

impl Mounts {
    pub(super) fn fill(self, request: &mut CreateContainerRequest) -> Result<(), CommandError> {
        let directory = std::env::current_dir().map_err(|error| {
            CommandError::new(Kind::Environment, format!("the current directory: {error}"))
        })?;
        for text in &self.volume {
            let short::Parsed { mut mount, labelled } =
                short::parse(text, Some(&directory)).map_err(usage)?;
            if mount.kind == mount::Kind::Volume {
                mount.volume.driver.clone_from(&self.volume_driver);
            }
            if labelled {
                output::note(&format!(
                    "{text}: z and Z do nothing, as this host has no SELinux labels to set"
                ));
            }
            request.mounts.push(mount.into());
        }
        for text in &self.mount {
            request.mounts.push(long::parse(text, &directory).map_err(usage)?.into());
        }
        for text in &self.tmpfs {
            let (target, options) = text.split_once(':').unwrap_or((text, ""));
            request.mounts.push(short::tmpfs(target, options).into());
        }
        request.volumes_from = self.volumes_from;
        request.read_only = self.read_only;
        Ok(())
    }
}

/// Reads what `--mount` takes.
///
/// # Errors
/// With the notation that is expected.
pub(in crate::cmd) fn mount(text: &str) -> Result<Mount, String> {
    let directory = std::env::current_dir().map_err(|error| format!("the current directory: {error}"))?;
    long::parse(text, &directory).map(Mount::from)
}

fn usage(message: String) -> CommandError {
    CommandError::new(Kind::Usage, message).hint("mount syntax:  ctl container run --help")
}
