//! The settings that `docker swarm init` and `docker swarm update` give a cluster, and its join tokens that do not expire.

use serde::{Deserialize, Serialize};

use crate::{object::Sealed, spec::Subnet, time::Timestamp};

/// The default is what a cluster has that was never given any.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Swarm {
    /// Grows with every change.
    pub version: u64,
    /// When it was last changed.
    pub updated_at: Option<Timestamp>,
    /// Finished tasks that are kept for each slot, if not [`crate::reconcile::reaper::HISTORY`].
    pub task_history: Option<u32>,
    /// JSON that Docker's clients read back. It has no effect.
    pub docker_spec: String,
    /// Where networks get their subnets, and their port.
    pub networks: SwarmNetworks,
    /// Admits workers.
    pub worker_token: Option<SwarmToken>,
    /// Admits nodes that are promoted at once.
    pub manager_token: Option<SwarmToken>,
}

impl Swarm {
    /// Whether nothing was ever set.
    #[must_use]
    pub fn is_unset(&self) -> bool {
        self.version == 0
    }
}

/// What is chosen once for all overlay networks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SwarmNetworks {
    /// IPv4 ranges for networks without a subnet; none: those that the controllers were started with.
    pub address_pools: Vec<Subnet>,
    /// The prefix length of those networks; 0: the default.
    pub subnet_size: u32,
    /// The UDP port; 0: the one that each agent was started with.
    pub data_port: u32,
}

/// A join token that is valid until it is rotated, and that managers can read again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmToken {
    /// Of its secret.
    pub hash: String,
    /// Its secret, encrypted.
    pub secret: Sealed,
}

/// A change of the cluster's settings. What is `None` stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SwarmChange {
    /// The version that was read; refused when it is no longer the current one.
    pub version: u64,
    /// See [`Swarm::task_history`].
    pub task_history: Option<u32>,
    /// See [`crate::Cluster::lost_after_seconds`].
    pub lost_after_seconds: Option<u32>,
    /// See [`crate::Cluster::absence_hours`].
    pub absence_hours: Option<u32>,
    /// See [`Swarm::docker_spec`].
    pub docker_spec: Option<String>,
    /// Refused after the first change.
    pub networks: Option<SwarmNetworks>,
    /// Replaces the one before.
    pub worker_token: Option<SwarmToken>,
    /// Replaces the one before.
    pub manager_token: Option<SwarmToken>,
}
