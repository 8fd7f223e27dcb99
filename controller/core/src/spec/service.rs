//! The specification of a service: how many of which container, published where, updated how.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use container_spec::autoscale::Autoscale;
use container_spec::canary::Canary;
use container_spec::route::Route;
use serde::{Deserialize, Serialize};

use super::constraint::Constraint;
use super::{Affinity, ComposeService};
use crate::spec::{ContainerSpec, Mode, Options, Placement, RestartPolicy, Schedule, UpdatePolicy};

/// Transport of a published port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// The default.
    #[default]
    Tcp,
    /// Datagrams.
    Udp,
    /// Streams of messages.
    Sctp,
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        })
    }
}

/// Which nodes serve a published port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PortMode {
    /// All of them, wherever the tasks run.
    #[default]
    Mesh,
    /// Those that run a task, each for its own.
    Host,
}

/// Ports of the containers, published on the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PublishedPort {
    /// Transport; a number may be published once per transport.
    #[serde(default)]
    pub protocol: Protocol,
    /// 1 to 65535, on the node.
    pub published: u16,
    /// 1 to 65535, in the container.
    pub target: u16,
    /// So many in a row, on both sides; 0 means 1.
    #[serde(default)]
    pub count: u16,
    /// Which nodes serve it.
    #[serde(default)]
    pub mode: PortMode,
    /// The only address of a node that serves it; `None`: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
}

impl PublishedPort {
    /// How many ports these are, at least 1.
    #[must_use]
    pub fn count(&self) -> u16 {
        self.count.max(1)
    }

    /// The last port on the node.
    #[must_use]
    pub fn last(&self) -> u16 {
        self.published.saturating_add(self.count() - 1)
    }

    /// Whether a port on the node is one of both.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        let shares_address = self.address.zip(other.address).is_none_or(|(one, two)| one == two);
        let shares_number = self.published <= other.last() && other.published <= self.last();
        self.protocol == other.protocol && shares_address && shares_number
    }

    /// Whether two services cannot have both: a port that every node serves is free on no node.
    #[must_use]
    pub fn excludes(&self, other: &Self) -> bool {
        self.overlaps(other) && (self.is_mesh() || other.is_mesh())
    }

    /// Whether every node serves it.
    #[must_use]
    pub fn is_mesh(&self) -> bool {
        self.mode == PortMode::Mesh
    }
}

/// `8080/tcp`, `8000-8010/udp`, `127.0.0.1:3000/tcp`.
impl fmt::Display for PublishedPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.address {
            Some(address) => write!(f, "{}", core::net::SocketAddr::new(address, self.published))?,
            None => write!(f, "{}", self.published)?,
        }
        if self.last() > self.published {
            write!(f, "-{}", self.last())?;
        }
        write!(f, "/{}", self.protocol)
    }
}

/// A network that the tasks of a service are on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceNetwork {
    /// Its name; in a request its id will do.
    pub network: String,
    /// Further names of the service on it.
    pub aliases: Vec<String>,
    /// The virtual addresses that it asks for. It gets another in place of one that is taken.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<IpAddr>,
}

/// Where the name of a service leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EndpointMode {
    /// To one address, behind which its tasks take turns.
    #[default]
    Vip,
    /// To the addresses of its tasks.
    Dnsrr,
}

/// A service, as a person states it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceSpec {
    /// A DNS label; unique among the services of the cluster, and never changed.
    pub name: String,
    /// For people and tools.
    pub labels: BTreeMap<String, String>,
    /// What decides about its slots.
    pub mode: Mode,
    /// Tasks wanted, in slots 1 to this; 0 where nodes decide.
    pub replicas: u32,
    /// With this, the leader sets `replicas` by the load, and updates leave them as they are.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub autoscale: Option<Autoscale>,
    /// Of a job, the most tasks that run at a time; 0: all.
    pub max_concurrent: u32,
    /// Of a job, when it runs; `None`: once, at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
    /// What each of them runs.
    pub container: ContainerSpec,
    /// How containers are made beyond that. The API checks them before they are proposed.
    pub options: Options,
    /// Another number replaces all tasks, and runs a job again, though nothing else has changed.
    pub force: u64,
    /// Published ports. One that every node serves belongs to one service.
    pub ports: Vec<PublishedPort>,
    /// How changes of the container are rolled out.
    pub update: UpdatePolicy,
    /// With this, an update stops after some replicas until it is promoted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub canary: Option<Canary>,
    /// Whether each new digest of its image's tag is rolled out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follow: Option<container_spec::follow::Follow>,
    /// How an update that failed is taken back.
    pub rollback: UpdatePolicy,
    /// What follows on a task that ended by itself.
    pub restart: RestartPolicy,
    /// Which nodes its tasks prefer.
    pub placement: Placement,
    /// What its tasks are on; none: the network `ingress`.
    pub networks: Vec<ServiceNetwork>,
    /// Where its name leads.
    pub endpoint_mode: EndpointMode,
    /// The addresses at which routers serve it. Tasks know nothing of them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<Route>,
    /// The JSON that a client of Docker's API last sent. It is only kept for reading it back, and may be outdated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub docker_spec: Option<Arc<str>>,
    /// Of a scheduled job, the seconds after which a run is stopped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run_timeout_seconds: Option<u32>,
    /// Set by a deploy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compose: Option<ComposeService>,
    /// Set by a deploy.
    #[serde(skip_serializing_if = "Affinity::is_empty")]
    pub affinity: Affinity,
}

impl ServiceSpec {
    /// Whether this is a one-off job whose client has not yet told any task to start.
    pub(crate) fn awaits_start(&self) -> bool {
        super::container::is_one_off(&self.container)
            && !self.labels.contains_key(container_spec::task::ONE_OFF_START_LABEL)
    }

    /// The constraints of its container, and those that follow from its devices.
    pub(crate) fn constraints(&self) -> impl Iterator<Item = Constraint> {
        self.container.constraints().chain(self.affinity.constraints())
    }

    /// Whether Compose would create this source of a bind mount.
    pub(crate) fn creates_path(&self, path: &str) -> bool {
        self.compose.as_ref().is_some_and(|compose| compose.creatable_paths.contains(path))
    }

    /// Whether it has hooks, joins namespaces or has project files in an image, which agents know from generation 14 on.
    #[must_use]
    pub fn needs_compose_agents(&self) -> bool {
        !self.options.post_start.is_empty()
            || !self.options.pre_stop.is_empty()
            || self.options.joined_services().next().is_some()
            || self.container.archive_images().next().is_some()
    }

    /// The first route that leads to its tasks.
    #[must_use]
    pub fn route_to_tasks(&self) -> Option<&Route> {
        self.routes.iter().find(|route| route.redirect.is_none())
    }

    /// Whether it states a health check. Its image may have one too.
    #[must_use]
    pub fn has_health_check(&self) -> bool {
        self.options
            .health
            .as_ref()
            .is_some_and(|health| health.test.first().is_some_and(|kind| kind != "NONE"))
    }

    /// The ports on which routers expect its tasks to listen, in ascending order.
    #[must_use]
    pub fn route_ports(&self) -> Vec<u16> {
        let leads_to_tasks = |route: &&Route| route.redirect.is_none() && !route.options.maintenance;
        let routes = self.routes.iter().filter(leads_to_tasks).filter(|_| !self.mode.is_job());
        let ports: BTreeSet<u16> = routes.filter_map(|route| route.port).collect();
        ports.into_iter().collect()
    }

    /// Whether agents before generation 6 would run its tasks otherwise than they are meant.
    #[must_use]
    pub fn needs_new_agents(&self) -> bool {
        !self.options.joins_networks()
            || self.ports.iter().any(|port| port.address.is_some())
            || self.container.files.iter().any(|file| file.is_archive || !file.variable.is_empty())
    }

    /// Whether it mounts a volume of another driver than `local`.
    #[must_use]
    pub fn has_volume_drivers(&self) -> bool {
        self.options.mounts.iter().any(|mount| mount.is_of_cluster() || mount.plugin().is_some())
    }

    /// The first generation of controllers that accepts and keeps all of it.
    #[must_use]
    pub fn generation(&self) -> u32 {
        let has_addresses = self.networks.iter().any(|network| !network.addresses.is_empty());
        let is_noted = self.compose.is_some() || !self.affinity.is_empty();
        if is_noted || has_addresses || self.run_timeout_seconds.is_some() || self.needs_compose_agents() {
            return crate::generation::COMPOSE;
        }

        let mut keeps =
            self.options.mounts.iter().filter_map(|mount| mount.volume.options.get("backup-keep"));
        if keeps.any(|keep| keep.contains(|unit: char| unit.is_ascii_uppercase() || "yw".contains(unit))) {
            return crate::generation::PROTECTION;
        }
        if self.follow.is_some() {
            return crate::generation::REGISTRY;
        }
        if !self.container.architectures.is_empty() {
            return 11;
        }
        if self.autoscale.is_some() || self.canary.is_some() {
            return crate::generation::STEERING;
        }
        if self.container.logging.has_collector() {
            return 9;
        }
        if self.has_volume_drivers() {
            return 8;
        }
        let has_named_unit = self.container.generic.keys().any(|key| key.contains('='));
        let has_new_routes = self.routes.iter().any(Route::needs_generation_7);
        if self.docker_spec.is_some() || self.container.exact_roles || has_named_unit || has_new_routes {
            return 7;
        }
        if self.options.encoded().is_none() || self.restart.may_complete || self.needs_new_agents() {
            6
        } else if self.name.contains('_') || !self.routes.is_empty() {
            5
        } else if !self.container.generic.is_empty() || self.schedule.is_some() {
            2
        } else {
            0
        }
    }
}
