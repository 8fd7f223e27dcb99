//! What `run` and `create` have in common: everything that describes a new
//! container, one group of options per file. Services take those of [`shared`]
//! too. What to do with the container then is the verb's own.

mod devices;
mod endpoints;
mod gpus;
mod health;
mod mounts;
mod names;
mod namespaces;
mod network;
pub(in crate::cmd) mod notation;
mod process;
pub(in crate::cmd) mod refused;
mod resources;
mod restart;
mod security;
pub(in crate::cmd) mod shared;

use std::io::Write;
use std::path::PathBuf;

use container_spec::task::TaskOptions;
pub(in crate::cmd) use process::variables_of;
use proto::v1::{self, ContainerSpec, CreateContainerRequest, CreateContainerResponse, PullPolicy};

use crate::client::Node;
use crate::cmd::image::fetch;
use crate::cmd::program;
use crate::error::{CommandError, Kind, Reason};
use crate::{output, terminal};

/// What a new container is to be.
#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// Name of the container; generated if omitted
    #[arg(long, default_value = "", hide_default_value = true)]
    name: String,
    /// Remove the container when it exits
    #[arg(long)]
    pub(super) rm: bool,
    /// When to pull the image
    #[arg(long, value_enum, default_value_t = Pull::Missing)]
    pull: Pull,
    /// Do not show pull progress
    #[arg(long, short = 'q')]
    quiet: bool,
    /// Run the image for this platform, such as linux/arm64; a non-native platform needs an emulator on the
    /// host
    #[arg(long, value_name = "OS/ARCHITECTURE")]
    platform: Option<String>,
    /// Attach only to the given streams: stdin, stdout or stderr
    #[arg(long, short = 'a', value_name = "STREAM", ignore_case = true)]
    pub(super) attach: Vec<Stream>,
    /// Write the container ID to this file, which must not exist
    #[arg(long, value_name = "FILE")]
    cidfile: Option<PathBuf>,
    /// Mount the volumes of another container: CONTAINER[:ro]
    #[arg(long, value_name = "CONTAINER", help_heading = "Mounts")]
    volumes_from: Vec<String>,
    /// Print help
    #[arg(long, action = clap::ArgAction::Help)]
    help: Option<bool>,
    /// What is known and not taken.
    #[command(flatten)]
    refused: refused::Refused<refused::OfCreate>,
    /// Its program and what that finds.
    #[command(flatten)]
    pub(super) process: process::Process,
    /// Its network.
    #[command(flatten)]
    network: network::Network,
    /// The networks it is on.
    #[command(flatten)]
    endpoints: endpoints::Endpoints,
    /// What services have too.
    #[command(flatten)]
    shared: shared::Shared,
    /// When it is started again.
    #[command(flatten)]
    restart: restart::Restart,
    /// Where its output goes.
    #[command(flatten)]
    logging: crate::cmd::logging::Logging,
    /// Image, then an optional command and arguments that replace its default command; options after the
    /// image go to the command
    #[arg(value_names = ["IMAGE", "COMMAND"], num_args = 1.., required = true, trailing_var_arg = true)]
    #[arg(help_heading = "Arguments")]
    pub(super) image: Vec<String>,
}

/// A standard stream of the container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Stream {
    Stdin,
    Stdout,
    Stderr,
}

/// When to fetch the image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Pull {
    Always,
    Missing,
    Never,
}

impl Options {
    /// Creates the container, fetching the image first if it has to; answers its id.
    pub(super) async fn create(self, agent: &mut Node) -> Result<String, CommandError> {
        self.create_for(agent, false).await
    }

    /// Creates it; `start_follows` says that this command also starts it.
    pub(super) async fn create_for(
        self,
        agent: &mut Node,
        start_follows: bool,
    ) -> Result<String, CommandError> {
        self.refused.check()?;
        let pull = self.pull;
        let quiet = self.quiet;
        let image = self.image.first().cloned().unwrap_or_default();
        let cidfile = self.cidfile.clone();
        if let Some(path) = cidfile.as_deref().filter(|path| path.exists()) {
            let text =
                format!("the file {} exists already; remove it, or choose another --cidfile", path.display());
            return Err(CommandError::new(Kind::Conflict, text));
        }
        let request = CreateContainerRequest { start_follows, ..self.into_request()? };
        if pull == Pull::Always {
            fetch(agent, &image, &request.platform, quiet).await?;
        }
        let made = create(agent, request, (pull == Pull::Missing).then_some((image.as_str(), quiet))).await?;
        output::warnings(&made.warnings);
        if let Some(path) = cidfile {
            write_id(&path, &made.id).map_err(|error| {
                let text = format!(
                    "container {} was created, but {} cannot be written: {error}",
                    made.id,
                    path.display()
                );
                CommandError::internal(text)
            })?;
        }
        Ok(made.id)
    }

    /// What runs in it, as far as it is named.
    pub(super) fn command(&self) -> &[String] {
        self.image.get(1..).unwrap_or_default()
    }

    /// The request that these options make.
    fn into_request(mut self) -> Result<CreateContainerRequest, CommandError> {
        let (image, command) = program::split(self.image);
        let mut container = ContainerSpec { image, command, ..ContainerSpec::default() };
        let mut options = TaskOptions::default();
        // As in Docker. For a service, 0 restores the default.
        if self.shared.resources.pids_limit == Some(0) {
            self.shared.resources.pids_limit = Some(-1);
        }
        self.shared.change(&mut container, &mut options)?;
        let (rows, columns) = terminal::size().filter(|_| self.process.tty).unwrap_or((24, 80));
        self.process.fill(&mut container, &mut options)?;
        container.hostname = self.network.hostname;
        options.isolation.publish_all = self.network.publish_all;
        let networks = self.endpoints.read(&mut options.isolation.namespaces.network)?;
        if self.restart.restart_unhealthy {
            options.health.get_or_insert_default().restart_unhealthy = true;
        }
        let v1::TaskOptions {
            health,
            mounts,
            isolation,
            read_only,
            terminal,
            stdin,
            allow_overlap: _,
            post_start: _,
            pre_stop: _,
        } = options.into();
        Ok(CreateContainerRequest {
            name: self.name,
            spec: Some(container),
            ports: self.network.publish.iter().map(Into::into).collect(),
            terminal,
            stdin,
            auto_remove: self.rm,
            rows: rows.into(),
            columns: columns.into(),
            pull: PullPolicy::Never.into(),
            platform: self.platform.unwrap_or_default(),
            health,
            mounts,
            volumes_from: self.volumes_from,
            read_only,
            start_follows: false,
            restart: self.restart.restart,
            isolation,
            logging: self.logging.asked(),
            networks,
        })
    }
}

/// Creates it; where the image is missing and may be fetched, fetches it first.
async fn create(
    agent: &mut Node,
    request: CreateContainerRequest,
    missing: Option<(&str, bool)>,
) -> Result<CreateContainerResponse, CommandError> {
    let refused = match agent.create_container(request.clone()).await {
        Ok(made) => return Ok(made.into_inner()),
        Err(status) => status,
    };
    match missing {
        // The agent was told not to pull, so that the pull can show its progress.
        Some((image, quiet)) if Reason::of(&refused) == Some(Reason::ImageNotPresent) => {
            let fetched = fetch(agent, image, &request.platform, quiet).await;
            fetched.map_err(|error| CommandError { reason: Some(Reason::ImageNotPresent), ..error })?;
            Ok(agent.create_container(request).await?.into_inner())
        }
        _ => Err(refused.into()),
    }
}

/// Only a new file: an id must never be taken for another's.
fn write_id(path: &std::path::Path, id: &str) -> std::io::Result<()> {
    std::fs::OpenOptions::new().write(true).create_new(true).open(path)?.write_all(id.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_written_to_a_new_file_only() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("id");
        write_id(&path, "abc").unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "abc");
        assert!(write_id(&path, "def").is_err());
    }
}
