//! What the controller told of the cluster's networks, and what follows from it for this host. Pure: messages in, plain
//! data out.

mod nodes;
mod served;
mod teams;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};
use std::ops::RangeInclusive;

use agent_engine::network::overlay::{OverlayChange, OverlaySet, gateway, node_mac, return_mark};
use agent_engine::network::spec::{AddressPool, Driver, NetworkSpec};

use agent_engine::network::{HostPorts, OverlayRules, Protocol, PublishedPort};
use ipnet::IpNet;
use proto::v1::{self, published_port::Mode};
use proto::v1::{Fabric, FabricNetwork, FabricNode, FabricService, FabricTask, NetworkAddress};

use self::nodes::{Distance, Distances, nearest};
use self::served::Served;

/// Docker's option for the largest packet of a network.
const MTU: &str = "com.docker.network.driver.mtu";

/// The first port from which clients are led on.
const FIRST_LEADING: usize = 1024;
/// Each share has some thousand ports: as many clients of one address as one task can have through one node.
const MAX_SHARES: usize = 32;

/// All of it, by id.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Known {
    underlay: v1::Underlay,
    /// As they were last measured.
    distances: Distances,
    nodes: BTreeMap<String, FabricNode>,
    networks: BTreeMap<String, FabricNetwork>,
    services: BTreeMap<String, FabricService>,
    tasks: BTreeMap<String, FabricTask>,
    /// The same, as pairs of a service's id and a task's.
    by_service: BTreeSet<(String, String)>,
}

/// Where a virtual address leads; nowhere if there are no tasks.
pub(super) type Balance = BTreeMap<IpAddr, Vec<IpAddr>>;
/// Names on one network with the addresses that they give.
pub(super) type Names = Vec<(String, Vec<IpAddr>)>;

/// The parts of the networks that a message changes.
#[derive(Debug, Default)]
pub(super) struct Touched {
    /// The changes of the kernel's routes.
    pub(super) routes: OverlayChange,
    /// Where virtual addresses lead now.
    pub(super) balance: Balance,
    /// Names by network and service; empty ones are gone.
    pub(super) names: BTreeMap<(String, String), Names>,
    /// Networks that are gone.
    pub(super) removed_networks: Vec<String>,
    /// Whether networks are new or gone.
    pub(super) networks: bool,
    /// Whether nodes are new, changed or gone, or encrypted networks new or gone.
    pub(super) nodes: bool,
    /// Whether ports that every node serves may be others, or lead elsewhere.
    pub(super) ports: bool,
}

impl Known {
    /// Starts from one message, which may be several merged ones.
    pub(super) fn new(message: Fabric) -> Self {
        let mut known = Self::default();
        known.apply(message);
        known
    }

    /// Everything as one message.
    pub(super) fn to_message(&self) -> Fabric {
        Fabric {
            underlay: Some(self.underlay.clone()),
            nodes: self.nodes.values().cloned().collect(),
            networks: self.networks.values().cloned().collect(),
            services: self.services.values().cloned().collect(),
            tasks: self.tasks.values().cloned().collect(),
            ..Fabric::default()
        }
    }

    /// Takes a message in; answers what it changes, but for routes to nodes. What goes is gone before what comes, which may
    /// get its address.
    pub(super) fn apply(&mut self, message: Fabric) -> Touched {
        let mut touched = Touched {
            networks: !(message.networks.is_empty() && message.removed_networks.is_empty()),
            nodes: !(message.nodes.is_empty() && message.removed_nodes.is_empty())
                || message.underlay.is_some()
                || message.networks.iter().any(|network| network.encrypted)
                || message
                    .removed_networks
                    .iter()
                    .any(|id| self.network(id).is_some_and(|one| one.encrypted)),
            ..Touched::default()
        };
        let before: Vec<(String, Served)> =
            self.services_in(&message).into_iter().map(|id| (id.clone(), self.served(&id))).collect();
        if let Some(underlay) = message.underlay {
            self.underlay = underlay;
        }
        take(&mut self.nodes, message.nodes, &message.removed_nodes, |node| &node.node_id);
        let new = message.networks.iter().map(|network| (network.id.clone(), Some(subnets(network))));
        touched.routes.networks.extend(new);
        touched.routes.networks.extend(message.removed_networks.iter().map(|id| (id.clone(), None)));
        take(&mut self.networks, message.networks, &message.removed_networks, |network| &network.id);
        self.take_tasks(message.tasks, &message.removed_tasks, &mut touched);
        let tombstones = self.tombstones();
        take(&mut self.services, message.services, &message.removed_services, |service| &service.service_id);
        self.keep_tombstones(tombstones);
        touched.removed_networks = message.removed_networks;
        for (id, before) in before {
            touched.add(&id, before, self.served(&id));
        }
        touched
    }

    /// The services that a message may make something else of.
    fn services_in(&self, message: &Fabric) -> BTreeSet<String> {
        let mut services: BTreeSet<String> = message.removed_services.iter().cloned().collect();
        services.extend(message.services.iter().map(|service| service.service_id.clone()));
        services.extend(message.tasks.iter().map(|task| task.service_id.clone()));
        let known = message.removed_tasks.iter().filter_map(|id| self.tasks.get(id));
        services.extend(known.map(|task| task.service_id.clone()));
        services
    }

    fn take_tasks(&mut self, tasks: Vec<FabricTask>, removed: &[String], touched: &mut Touched) {
        let routes = &mut touched.routes;
        let names = &mut touched.names;
        let known = removed.iter().chain(tasks.iter().map(|task| &task.task_id));
        for task in known.filter_map(|id| self.tasks.get(id)) {
            self.by_service.remove(&(task.service_id.clone(), task.task_id.clone()));
            routes.tasks.extend(addresses(&task.addresses).map(|(_, address)| (address, None)));
            names.extend(container_names(task).map(|(place, _)| (place, Names::new())));
        }
        for task in &tasks {
            self.by_service.insert((task.service_id.clone(), task.task_id.clone()));
            let number = self.number(&task.node_id);
            routes.tasks.extend(addresses(&task.addresses).map(|(_, address)| (address, number)));
            names.extend(container_names(task));
        }
        take(&mut self.tasks, tasks, removed, |task| &task.task_id);
    }

    fn tasks_of(&self, service: &str) -> impl Iterator<Item = &FabricTask> {
        let from = self.by_service.range((service.to_owned(), String::new())..);
        from.take_while(move |(of, _)| of == service).filter_map(|(_, task)| self.tasks.get(task))
    }

    fn number(&self, node: &str) -> Option<u16> {
        self.nodes.get(node).map(number)
    }

    /// The task with this id.
    pub(super) fn task(&self, id: &str) -> Option<&FabricTask> {
        self.tasks.get(id)
    }

    /// Whether no other task of this task's service takes connections.
    pub(super) fn is_last_replica(&self, id: &str) -> bool {
        self.task(id).is_some_and(|task| {
            !self.tasks_of(&task.service_id).any(|other| other.task_id != id && other.ready)
        })
    }

    /// The network with this id.
    pub(super) fn network(&self, id: &str) -> Option<&FabricNetwork> {
        self.networks.get(id)
    }

    /// All networks.
    pub(super) fn networks(&self) -> impl Iterator<Item = &FabricNetwork> {
        self.networks.values()
    }

    /// What the kernel of `own` is to know to reach the tasks of others, whose packets go to this port.
    pub(super) fn routes(&self, own: &str, port: u16) -> OverlaySet {
        let tasks = self.tasks.values().filter_map(|task| Some((task, self.number(&task.node_id)?)));
        OverlaySet {
            underlay: self.underlay(own, port),
            own_key: None,
            launcher: None,
            encrypted: self.networks.values().filter(|one| one.encrypted).map(|one| one.id.clone()).collect(),

            networks: self.networks.values().map(|network| (network.id.clone(), subnets(network))).collect(),
            tasks: tasks
                .flat_map(|(task, node)| addresses(&task.addresses).map(move |(_, address)| (address, node)))
                .collect(),
        }
    }

    /// The networks as the engine knows networks.
    pub(super) fn specs(&self) -> BTreeMap<String, NetworkSpec> {
        self.networks.values().map(|network| (network.id.clone(), spec(network))).collect()
    }

    /// The packet filter's rules for each network.
    pub(super) fn rules(&self) -> Vec<OverlayRules> {
        let rules = |network| OverlayRules {
            subnets: subnets(network),
            internal: network.internal,
            encrypted: network.encrypted,
        };
        self.networks.values().map(rules).collect()
    }

    /// Marks of connections by the hardware address of the node that they came through.
    pub(super) fn marks(&self) -> BTreeMap<[u8; 6], u32> {
        self.nodes.values().map(number).map(|number| (node_mac(number), return_mark(number))).collect()
    }

    /// The ports from which a node leads clients on to others: no other node has them, as long as there are not too many.
    pub(super) fn leading(&self, own: &str) -> RangeInclusive<u16> {
        let place = self.nodes.keys().position(|id| id == own).unwrap_or_default();
        let shares = self.nodes.len().clamp(1, MAX_SHARES);
        let size = (usize::from(u16::MAX) + 1 - FIRST_LEADING) / shares;
        let first = FIRST_LEADING + place % shares * size;
        let port = |port| u16::try_from(port).unwrap_or(u16::MAX);
        port(first)..=port(first + size - 1)
    }

    /// Where other nodes reach this one.
    pub(super) fn data_address(&self, node: &str) -> Option<IpAddr> {
        self.nodes.get(node)?.data_address.parse().ok()
    }

    /// The nodes' own addresses.
    pub(super) fn hosts(&self) -> Vec<IpAddr> {
        self.nodes.values().filter_map(|node| node.data_address.parse().ok()).collect()
    }

    /// Where all virtual addresses lead.
    pub(super) fn balance(&self) -> Balance {
        self.services.keys().flat_map(|id| self.served(id).balance).collect()
    }

    /// All names, by network and service.
    pub(super) fn names(&self) -> BTreeMap<(String, String), Names> {
        let names = |id: &String| {
            let id = id.clone();
            self.served(&id).names.into_iter().map(move |(network, names)| ((network, id.clone()), names))
        };
        self.services.keys().flat_map(names).chain(self.tasks.values().flat_map(container_names)).collect()
    }

    /// The ports that every node serves.
    pub(super) fn ports(&self) -> Vec<PublishedPort> {
        type Target = (IpAddr, u16);
        let mut ports: BTreeMap<HostPorts, BTreeSet<(Distance, Target)>> = BTreeMap::new();
        // Held from the start, so that nobody takes them while no task is ready.
        for port in self.services.values().flat_map(|service| &service.ports).filter_map(host_ports) {
            ports.entry(port).or_default();
        }
        for task in self.tasks.values().filter(|task| !task.ports.is_empty()) {
            let Some(first) = task.addresses.first().map(|address| &address.network_id) else { continue };
            let at: Vec<IpAddr> = addresses(&task.addresses)
                .filter(|(network, _)| *network == first && task.ready && !task.is_draining)
                .map(|(_, address)| address)
                .collect();
            for port in &task.ports {
                let (Some(key), Ok(target)) = (host_ports(port), u16::try_from(port.target)) else {
                    continue;
                };
                // The kernel takes no answers to ::1 from other hosts, so the agent relays that port, over IPv4.
                let is_relayed =
                    key.address == Some(Ipv6Addr::LOCALHOST.into()) && at.iter().any(IpAddr::is_ipv4);
                let at = at.iter().filter(|address| address.is_ipv4() || !is_relayed);
                ports
                    .entry(key)
                    .or_default()
                    .extend(at.map(|address| (self.distance(task), (*address, target))));
            }
        }
        let port = |(ports, targets): (HostPorts, BTreeSet<_>)| PublishedPort {
            protocol: ports.protocol,
            address: ports.address,
            port: ports.first,
            count: ports.count,
            targets: nearest(targets),
        };
        ports.into_iter().map(port).collect()
    }

    fn served(&self, id: &str) -> Served {
        Served::of(self.services.get(id), &self.tasks_of(id).collect::<Vec<_>>(), |task| self.distance(task))
    }

    /// The virtual addresses at which connections wait for a service to wake, each with its name.
    pub(super) fn asleep(&self) -> BTreeMap<IpAddr, String> {
        let mut asleep = BTreeMap::new();
        for service in self.services.values().filter(|service| service.may_sleep) {
            let unserved = self
                .served(&service.service_id)
                .balance
                .into_iter()
                .filter(|(_, targets)| targets.is_empty());
            asleep.extend(unserved.map(|(address, _)| (address, service.name.clone())));
        }
        asleep
    }

    /// The IDs of the tasks with published ports that get no new connections before they are scaled away.
    pub(super) fn draining(&self) -> BTreeSet<String> {
        self.tasks
            .values()
            .filter(|task| task.is_draining && !task.ports.is_empty())
            .map(|task| task.task_id.clone())
            .collect()
    }

    /// The addresses from which routers and agents connect to tasks.
    pub(super) fn addresses_of_nodes(&self) -> BTreeSet<IpAddr> {
        let own =
            self.nodes.values().flat_map(|node| [&node.address, &node.ipv6_address, &node.data_address]);
        own.filter_map(|address| address.parse().ok())
            .chain(self.networks.values().flat_map(subnets).map(gateway))
            .collect()
    }
}

impl Touched {
    fn add(&mut self, service: &str, before: Served, now: Served) {
        self.ports |= before.has_ports || now.has_ports;
        self.balance.extend(before.balance.into_keys().map(|address| (address, Vec::new())));
        self.balance.extend(now.balance);
        let place = |network| (network, service.to_owned());
        self.names.extend(before.names.into_keys().map(|network| (place(network), Names::new())));
        self.names.extend(now.names.into_iter().map(|(network, names)| (place(network), names)));
    }
}

/// Makes a table as a message says.
fn take<T>(table: &mut BTreeMap<String, T>, new: Vec<T>, removed: &[String], id: impl Fn(&T) -> &String) {
    for id in removed {
        table.remove(id);
    }
    table.extend(new.into_iter().map(|one| (id(&one).clone(), one)));
}

/// What a plain container is found by, by network and its id in place of a service's; nothing for a task.
fn container_names(task: &FabricTask) -> impl Iterator<Item = ((String, String), Names)> + '_ {
    let networks: BTreeSet<&String> = addresses(&task.addresses).map(|(network, _)| network).collect();
    networks.into_iter().filter(|_| !task.names.is_empty()).map(|network| {
        let on = addresses(&task.addresses).filter(|(other, _)| *other == network);
        let at: Vec<IpAddr> = on.map(|(_, address)| address).collect();
        let names = task.names.iter().map(|name| (name.clone(), at.clone())).collect();
        ((network.clone(), task.task_id.clone()), names)
    })
}

/// The addresses that parse, with their networks.
fn addresses(addresses: &[NetworkAddress]) -> impl Iterator<Item = (&String, IpAddr)> {
    addresses.iter().filter_map(|address| Some((&address.network_id, address.address.parse().ok()?)))
}

/// The ranges of a network.
fn subnets(network: &FabricNetwork) -> Vec<IpNet> {
    network.subnets.iter().filter_map(|subnet| subnet.parse().ok()).collect()
}

fn spec(network: &FabricNetwork) -> NetworkSpec {
    let subnets = subnets(network);
    let pool = |subnet: &IpNet| AddressPool {
        subnet: *subnet,
        gateway: Some(gateway(*subnet)),
        range: None,
        reserved: BTreeMap::new(),
    };
    let mtu = (network.mtu > 0).then(|| (MTU.to_owned(), network.mtu.to_string()));
    NetworkSpec {
        name: network.name.clone(),
        driver: Driver::Overlay,
        no_ipv4: !subnets.iter().any(|subnet| subnet.addr().is_ipv4()),
        ipv6: subnets.iter().any(|subnet| subnet.addr().is_ipv6()),
        pools: subnets.iter().map(pool).collect(),
        internal: network.internal,
        attachable: false,
        labels: network.labels.clone().into_iter().collect(),
        options: mtu.into_iter().collect(),
    }
}

/// 0 is of no node.
fn number(node: &FabricNode) -> u16 {
    u16::try_from(node.number).unwrap_or_default()
}

fn host_ports(port: &v1::PublishedPort) -> Option<HostPorts> {
    let protocol = match port.protocol() {
        v1::Protocol::Udp => Protocol::Udp,
        v1::Protocol::Sctp => Protocol::Sctp,
        v1::Protocol::Tcp | v1::Protocol::Unspecified => Protocol::Tcp,
    };
    let first = u16::try_from(port.published).ok()?;
    let count = u16::try_from(port.count.max(1)).ok()?;
    // Nowhere rather than everywhere, if it cannot be read.
    let address = if port.address.is_empty() { None } else { Some(port.address.parse().ok()?) };
    (port.mode() == Mode::Mesh).then_some(HostPorts { protocol, address, first, count })
}

#[cfg(test)]
mod tests;
