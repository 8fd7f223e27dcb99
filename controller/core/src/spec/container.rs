//! What one container of a service is made of. The controller carries it and schedules by its reservations;
//! the meaning of the rest is the agent's.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::resources::Resources;
use crate::spec::{Constraint, Logging, ServiceFile};

/// One container. Empty and zero mean "as the image says" or the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerSpec {
    /// Image reference: `roadstead/hello`, `localhost:5000/web:1`, or with `@sha256:...`.
    pub image: String,
    /// Replaces the image's entrypoint.
    pub entrypoint: Vec<String>,
    /// Arguments; replaces the image's command.
    pub command: Vec<String>,
    /// `NAME=value`.
    pub env: Vec<String>,
    /// `uid`, `uid:gid` or a name of the image.
    pub user: String,
    /// Directory the program starts in.
    pub working_dir: String,
    /// Host name; empty means the task's short id.
    pub hostname: String,
    /// For people and tools.
    pub labels: BTreeMap<String, String>,
    /// Seconds between SIGTERM and SIGKILL; 0 means 10.
    pub stop_grace_seconds: u32,
    /// Enforced by the kernel.
    pub limits: Resources,
    /// Counted by the scheduler.
    pub reservations: Resources,
    /// How many units of each generic resource it takes: `gpu` 1.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub generic: BTreeMap<String, u32>,
    /// `node.hostname==n1`, `node.labels.zone!=a`; see [`crate::spec::constraint`].
    pub placement_constraints: Vec<String>,
    /// What of its output is kept.
    pub logging: Logging,
    /// Secrets and configs that it finds as files.
    pub files: Vec<ServiceFile>,
}

impl ContainerSpec {
    /// Its placement constraints. They were checked when the service was stated.
    pub fn constraints(&self) -> impl Iterator<Item = Constraint> {
        self.placement_constraints.iter().filter_map(|text| Constraint::parse(text).ok())
    }
}
