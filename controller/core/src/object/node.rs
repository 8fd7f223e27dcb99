//! A host of the cluster. What it is comes from its agent; whether it is up comes from its lease.

use std::collections::BTreeMap;

use container_spec::architecture;
use serde::{Deserialize, Serialize};

use super::is_zero;
use crate::generation::{self, COMPOSE};
use crate::ids::NodeId;
use crate::object::{Controller, NetworkAddress};
use crate::resources::{GenericResources, Resources};
use crate::spec::constraint::{Constraint, Subject};
use crate::time::Timestamp;

/// Whether tasks can be placed on a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeStatus {
    /// Admitted, and not heard of since.
    #[default]
    Unknown,
    /// Its lease is kept.
    Ready,
    /// Its lease has ended; its tasks are replaced elsewhere.
    Down,
}

/// What people let a node do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Availability {
    /// Take tasks.
    #[default]
    Active,
    /// Keep those it has, and take no more.
    Pause,
    /// Have none: they move to other nodes.
    Drain,
}

/// What an agent says of its host when it registers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeDescription {
    /// host:port of the agent's Node API, as others reach it.
    pub address: String,
    /// For constraints.
    pub labels: BTreeMap<String, String>,
    /// What the host has. The sum of the reservations placed on it never exceeds this.
    pub capacity: Resources,
    /// What it has beyond that, which only its people know how to count.
    #[serde(skip_serializing_if = "GenericResources::is_empty")]
    pub generic: GenericResources,
    /// Version of the agent program.
    pub agent_version: String,
    /// `linux`.
    pub os: String,
    /// `x86_64`, `aarch64`.
    pub architecture: String,
    /// Kernel release.
    pub kernel: String,
    /// IP address at which other nodes reach it with packets of containers.
    pub data_address: String,
    /// X25519 public key for networks that are encrypted.
    pub tunnel_key: Vec<u8>,
    /// The roots that its agent trusts, by the hex SHA-256 of their certificates.
    pub roots: Vec<String>,
    /// How full the disk for containers and images is, in percent, once that matters; at [`DISK_FULL`] no more tasks come.
    #[serde(skip_serializing_if = "is_zero")]
    pub disk_percent: u8,
    /// By how many minutes its clock is ahead of the leader's; less than none if it is behind.
    #[serde(skip_serializing_if = "is_zero")]
    pub clock_ahead_minutes: i32,
    /// The newest generation of specifications that its agent runs as they are meant; 0: 5 or older.
    #[serde(skip_serializing_if = "is_zero")]
    pub agent_generation: u32,
    /// How many tasks it may be given; 0: its agent is too old to say.
    #[serde(skip_serializing_if = "is_zero")]
    pub max_tasks: u32,
    /// It also runs programs for i386 or 32-bit arm, without an emulator.
    #[serde(skip_serializing_if = "is_zero")]
    pub runs_32_bit: bool,
    /// It cannot hold volumes with a size.
    #[serde(skip_serializing_if = "is_zero")]
    pub lacks_btrfs: bool,
    /// The node keeps volumes with a size on btrfs, where commits are slower.
    #[serde(skip_serializing_if = "is_zero")]
    pub lacks_xfs: bool,
    /// Volumes cannot be moved or copied to or from it.
    #[serde(skip_serializing_if = "is_zero")]
    pub cannot_copy_volumes: bool,
    /// It cannot make backups.
    #[serde(skip_serializing_if = "is_zero")]
    pub cannot_back_up: bool,
    /// Where controllers see it, if a NAT is in between.
    #[serde(skip_serializing_if = "is_zero")]
    pub public_address: Option<core::net::IpAddr>,
    /// Controllers cannot connect to it directly.
    #[serde(skip_serializing_if = "is_zero")]
    pub is_outbound_only: bool,
    /// The hash of a secret that its host keeps when it leaves the cluster.
    #[serde(skip_serializing_if = "is_zero")]
    pub host_id: String,
}

impl NodeDescription {
    /// Whether it runs images for an architecture such as `arm64`. A node that has not named its own may run any.
    #[must_use]
    pub fn runs(&self, wanted: &str) -> bool {
        self.architecture.is_empty()
            || architecture::image_name(&self.architecture) == wanted
            || self.runs_32_bit && architecture::compat(&self.architecture) == Some(wanted)
    }
}

/// The task limit of a node whose agent is too old to state one.
const DEFAULT_MAX_TASKS: u32 = 2_000;

/// A disk that has no room for another task.
pub const DISK_FULL: u8 = 100;

/// A host of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Its id, also in its certificate.
    pub id: NodeId,
    /// Grows with every write.
    pub version: u64,
    /// Unique in the cluster.
    pub name: String,
    /// Whether it is up.
    pub status: NodeStatus,
    /// Why, when it is not ready.
    pub status_message: String,
    /// Since when it has this status.
    pub status_since: Timestamp,
    /// When it went down. Unlike `status_since`, that stays when it is given up after an outage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub down_since: Option<Timestamp>,
    /// It went down together with many others, and has not been given up yet.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub is_in_outage: bool,
    /// What people let it do.
    #[serde(default)]
    pub availability: Availability,
    /// Given by people; they go before those of its agent.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// As it last registered.
    pub description: NodeDescription,
    /// When it was admitted.
    pub joined_at: Timestamp,
    /// 1 to 65535, of no other node; 0 while the cluster has no network.
    #[serde(default)]
    pub number: u16,
    /// Its own on the network `ingress`.
    #[serde(default)]
    pub addresses: Vec<NetworkAddress>,
    /// Its agent is to run a controller, and its Docker socket acts as the administrator.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub promoted: bool,
    /// Hash of the token with which that controller may join, until it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub controller_token: Option<String>,
    /// Whether it is promoted, or a controller runs on its host. Derived, so it is not stored.
    #[serde(skip)]
    pub is_manager: bool,
}

impl Node {
    /// Whether it is up.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.status == NodeStatus::Ready
    }

    /// When it was lost; `None` while it is up.
    #[must_use]
    pub fn lost_at(&self) -> Option<Timestamp> {
        (!self.is_ready()).then(|| self.down_since.unwrap_or(self.status_since))
    }

    /// Whether it went down with many or all others, and may come back as they do. Its tasks are not replaced yet:
    /// the few nodes that are up would get them all. `up_since` is [`crate::State::up_since`].
    #[must_use]
    pub fn is_awaited(&self, up_since: Option<Timestamp>) -> bool {
        self.status == NodeStatus::Down
            && up_since.is_none_or(|up| self.is_in_outage || up > self.status_since)
    }

    /// How many unfinished tasks it may have.
    #[must_use]
    pub fn max_tasks(&self) -> u32 {
        match self.description.max_tasks {
            0 => DEFAULT_MAX_TASKS,
            stated => stated,
        }
    }

    /// Whether tasks may be placed here.
    #[must_use]
    pub fn takes_tasks(&self) -> bool {
        self.is_ready() && self.availability == Availability::Active
    }

    /// Whether this controller runs on its host: its agent runs it, they share an address or a name, or only that host can
    /// reach it.
    #[must_use]
    pub fn hosts(&self, controller: &Controller) -> bool {
        if let Some(node) = controller.node {
            return node == self.id;
        }
        let address = host_of(&controller.address);
        let own = [host_of(&self.description.address), &self.description.data_address, &self.name];
        let is_loopback = address.parse().is_ok_and(|address: core::net::IpAddr| address.is_loopback());
        is_loopback
            || controller.name.eq_ignore_ascii_case(&self.name)
            || !address.is_empty() && own.iter().any(|own| own.eq_ignore_ascii_case(address))
    }

    /// What a label says; nothing when it has none of that name.
    #[must_use]
    pub fn label(&self, name: &str) -> &str {
        self.labels.get(name).or_else(|| self.description.labels.get(name)).map_or("", String::as_str)
    }
}

/// The host of `host:port`, without brackets.
fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or("", |(host, _)| host.trim_matches(['[', ']']))
}

impl NodeDescription {
    /// The first generation that keeps all of it.
    #[must_use]
    pub fn generation(&self) -> u32 {
        match (self.disk_percent, self.clock_ahead_minutes, self.generic.is_empty()) {
            _ if self.lacks_xfs => generation::REFLINKS,
            _ if self.clone().kept_since(COMPOSE) != *self => generation::UNDERLAY,
            _ if self.lacks_btrfs => generation::PROTECTION,
            _ if self.runs_32_bit => 11,
            _ if self.max_tasks != 0 => 10,
            _ if self.agent_generation != 0 => 6,
            (0, 0, true) => 0,
            (0, 0, false) => 2,
            _ => 4,
        }
    }

    /// Without what a controller of an earlier generation would lose.
    #[must_use]
    pub fn kept_since(mut self, generation: u32) -> Self {
        if generation < generation::UNDERLAY {
            self.cannot_copy_volumes = false;
            self.cannot_back_up = false;
            self.public_address = None;
            self.is_outbound_only = false;
            self.host_id.clear();
        }
        self.lacks_xfs &= generation >= generation::REFLINKS;
        self.lacks_btrfs &= generation >= generation::PROTECTION;
        self.runs_32_bit &= generation >= 11;
        if generation < 10 {
            self.max_tasks = 0;
        }
        if generation < 6 {
            self.agent_generation = 0;
        }
        if generation < 4 {
            (self.disk_percent, self.clock_ahead_minutes) = (0, 0);
        }
        if generation < 2 {
            self.generic.clear();
        }
        self
    }
}

impl Constraint {
    /// Whether `node` may run what this constrains.
    #[must_use]
    pub fn allows(&self, node: &Node) -> bool {
        if self.is_of_image {
            return self.value.split(", ").any(|architecture| node.description.runs(architecture));
        }
        let allows_all = self.is_legacy && self.equal && self.value.eq_ignore_ascii_case("worker");
        allows_all || self.subject.is_equal(self.subject.of(node), &self.value) == self.equal
    }
}

impl Subject {
    /// What a node has of it.
    #[must_use]
    pub fn of<'a>(&self, node: &'a Node) -> &'a str {
        let description = &node.description;
        match self {
            Self::Id => node.id.as_str(),
            Self::Hostname => &node.name,
            Self::Ip => description.address.rsplit_once(':').map_or("", |(host, _)| host),
            Self::Role if node.is_manager => "manager",
            Self::Role => "worker",
            Self::Os => &description.os,
            Self::Architecture => &description.architecture,
            Self::Label(label) => node.label(label),
            Self::EngineLabel(label) => description.labels.get(label).map_or("", String::as_str),
        }
    }
}
