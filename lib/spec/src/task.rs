//! The options of a service's containers, and their check before any node is chosen.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::health::Healthcheck;
use crate::isolation::NetworkMode;
use crate::isolation::{Context, Isolation};
use crate::limits::Limits;
use crate::mount::{self, Mount};
use crate::{Invalid, placeholder};

/// The label of a one-off job's containers. Its value is the service whose settings the job has.
pub const ONE_OFF_LABEL: &str = "roadstead.one-off";
/// The label of a one-off job that names the task which may start.
pub const ONE_OFF_START_LABEL: &str = "roadstead.one-off.start";

/// The most bytes that the archives of one stack have together, compressed. The controllers' log carries them.
pub const MAX_ARCHIVE_BYTES: usize = 8 << 20;

/// The most bytes of files in one mounted folder of a project. What the log has no room for travels as an image.
pub const MAX_FOLDER_BYTES: u64 = 2 << 30;

/// The most files, folders and links in it.
pub const MAX_FOLDER_ENTRIES: usize = 200_000;

/// The label of a node that says how to log in to its host.
pub const SSH_LABEL: &str = "roadstead.ssh";

/// The label that names the stack of a service, container, volume, network, secret or config, as in Docker.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";
/// Gives a network, secret or config to a stack without making it part of the stack's file, so that no deploy removes it.
pub const OWNER_LABEL: &str = "roadstead.owner";
/// The label of a job that is a `pre_start` step. Its value is the Compose name of the service that waits for it.
pub const PRE_START_LABEL: &str = "roadstead.pre-start";
/// The label of a mount of a project's volume: the mounted path, relative to the project.
pub const PROJECT_PATH_LABEL: &str = "roadstead.project-path";

/// The label of an anonymous volume that a stack's slot keeps. Its value is `SERVICE.SLOT:TARGET`.
pub const SLOT_LABEL: &str = "roadstead.slot";

/// The container label that stands for [`TaskOptions::allow_overlap`] in Swarm's API, with the value `true`.
pub const ALLOW_OVERLAP_LABEL: &str = "roadstead.allow-overlap";
/// The container label, with the value `true`, of a service that a Docker client has created. Its tasks may use setuid
/// programs and raw sockets, as in Swarm. Docker's clients and the containers do not see it.
pub const DOCKER_DEFAULTS_LABEL: &str = "roadstead.docker-defaults";

/// What the containers of a service have beyond image, command and limits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskOptions {
    /// The health check; `None`: the image's.
    pub health: Option<Healthcheck>,
    /// Mounts; their paths and names may contain [`placeholder`]s.
    pub mounts: Vec<Mount>,
    /// Isolation, and access to the host.
    pub isolation: Isolation,
    /// Time between the stop signal and SIGKILL; `None`: the service's.
    pub stop_grace: Option<Duration>,
    /// The root file system is read-only.
    pub read_only: bool,
    /// Allocates a terminal.
    pub terminal: bool,
    /// Keeps standard input open.
    pub stdin: bool,
    /// A task may start on a writable volume while the one that it replaces still runs.
    pub allow_overlap: bool,
    /// Run in order once the container has started.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub post_start: Vec<Hook>,
    /// Run in order before it gets its stop signal.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pre_stop: Vec<Hook>,
}

/// A command in a task's container. Empty fields are as the container has them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Hook {
    /// Program and arguments.
    pub command: Vec<String>,
    /// `NAME=value`.
    pub env: Vec<String>,
    /// `USER[:GROUP]`.
    pub user: String,
    /// An absolute path.
    pub working_dir: String,
    /// With all capabilities.
    pub privileged: bool,
}

impl TaskOptions {
    /// The services whose network, PID or IPC namespace its tasks join. For a task, `container:NAME` names a service.
    pub fn joined_services(&self) -> impl Iterator<Item = &String> {
        let modes = &self.isolation.namespaces;
        let network = match &modes.network {
            NetworkMode::Container(service) => Some(service),
            _ => None,
        };
        modes.shares_with().chain(network)
    }

    /// Refuses what every node would refuse, whatever the image.
    pub fn validate(&self, limits: &Limits) -> Result<(), Invalid> {
        if let Some(health) = &self.health {
            // Without a command the check is the image's, which is not known here.
            let restart_unhealthy = health.restart_unhealthy && !health.test.is_empty();
            Healthcheck { restart_unhealthy, ..health.clone() }.validate()?;
        }
        for (field, hooks) in [("post_start", &self.post_start), ("pre_stop", &self.pre_stop)] {
            if hooks.iter().any(|hook| hook.command.is_empty()) {
                return Err(Invalid::new(field, "each hook needs a command"));
            }
        }
        // Every real value is a word of letters, digits, dots and dashes, as the placeholder's own name is.
        let samples = placeholder::NAMES.map(|name| (name, name.trim_start_matches('.').to_owned()));
        let mut mounts = self.mounts.clone();
        for mount in &mut mounts {
            for text in [&mut mount.source, &mut mount.target, &mut mount.subpath] {
                placeholder::fill(text, &samples);
            }
            // One that is made from an archive has content to choose from; its agent gives it a name.
            if mount.kind == mount::Kind::Volume && mount.source.is_empty() && mount.read_only {
                mount.source = "archive".to_owned();
            }
        }
        mount::check(&mut mounts)?;
        self.isolation.validate(&Context { limits, has_hostname: true, has_ports: false, is_task: true })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mounted(texts: &[&str]) -> Result<(), Invalid> {
        let mounts = texts.iter().map(|text| mount::long::parse(text, "/".as_ref()).unwrap()).collect();
        TaskOptions { mounts, ..TaskOptions::default() }.validate(&Limits::default())
    }

    #[test]
    fn placeholders_in_mounts_are_accepted_and_unknown_ones_are_not() {
        mounted(&["src={{.Service.Name}}-{{ .Task.Slot }},dst=/{{.Task.ID}}", "dst=/{{.Node.ID}}"]).unwrap();
        assert!(mounted(&["src=data-{{.Task.Slit}},dst=/data"]).is_err());
        assert!(mounted(&["dst=/{{.Task.ID}}", "dst=/{{ .Task.ID }}"]).is_err());
    }

    #[test]
    fn the_image_may_have_the_health_check() {
        let check = |test: &[&str]| {
            let test = test.iter().map(|word| (*word).to_owned()).collect();
            let health = Some(Healthcheck { test, restart_unhealthy: true, ..Healthcheck::default() });
            TaskOptions { health, ..TaskOptions::default() }.validate(&Limits::default())
        };
        assert!(check(&[]).is_ok() && check(&["NONE"]).is_err() && check(&["true"]).is_err());
    }
}
