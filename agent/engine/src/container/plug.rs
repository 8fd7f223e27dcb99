//! Whose network a container gets at a start: its own, none, the host's, or that of another container, which must run.

use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use super::ContainerConfig;
use super::context::Context;
use super::files::Named;
use super::isolation::NetworkMode;
use super::ports::Ports;
use super::record::{Entry, Record};
use super::registry::Registry;
use crate::image::Images;
use crate::network::interface::{Interface, way_out};
use crate::network::networks::Networks;
use crate::network::{Network, Owner};
use crate::{EngineConfig, EngineError};

/// Containers that use the network of one that uses the network of one ...
const CHAIN: usize = 8;

/// What a start is given of the network.
#[derive(Debug, Default)]
pub(crate) struct Plug {
    /// The namespace; `None` shares the host's, or makes one with nothing but a loopback interface.
    pub(crate) netns: Option<File>,
    /// Its addresses there, the one that leads out first.
    pub(crate) addresses: Vec<IpAddr>,
    /// Where it reaches this host.
    pub(crate) gateway: Option<IpAddr>,
    /// Where it asks for names.
    pub(crate) resolver: Option<IpAddr>,
    /// Its network is the host's.
    pub(crate) shares_host: bool,
}

impl Plug {
    fn of_host() -> Self {
        Self { gateway: Some(Ipv4Addr::LOCALHOST.into()), shares_host: true, ..Self::default() }
    }
}

impl Plug {
    /// What the container's files say of it.
    pub(crate) fn named<'a>(&'a self, record: &'a Record) -> Named<'a> {
        Named {
            hostname: &record.hostname,
            own_names: &record.config.own_names,
            addresses: &self.addresses,
            gateway: self.gateway,
            resolver: self.resolver,
            shares_host: self.shares_host,
            names: &record.config.isolation.names,
        }
    }
}

/// Puts containers on networks, and gives them their names there.
#[derive(Debug)]
pub(crate) struct Networking {
    pub(super) config: Arc<EngineConfig>,
    pub(super) images: Images,
    pub(super) network: Network,
    pub(super) networks: Networks,
    pub(super) registry: Arc<Registry>,
    pub(super) ports: Arc<Ports>,
}

impl Networking {
    pub(crate) fn new(context: &Context, ports: &Arc<Ports>) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(&context.config),
            images: context.images.clone(),
            network: context.network.clone(),
            networks: context.networks.clone(),
            registry: Arc::clone(&context.registry),
            ports: Arc::clone(ports),
        })
    }

    /// The ID for a new container: one whose network is ready in the pool, if that fits it.
    pub(crate) fn new_id(&self, config: &ContainerConfig) -> Result<String, EngineError> {
        let fits = config.isolation.namespaces.network == NetworkMode::Bridge
            && (config.networks.is_empty() || self.networks.is_plain(&config.networks));
        let owner = if config.owns_network() { Owner::Container } else { Owner::Host };
        match fits.then(|| self.network.lend(owner)).flatten() {
            Some(id) => Ok(id),
            None => agent_base::new_id().map_err(|error| EngineError::file("read", "/dev/urandom", error)),
        }
    }

    /// Makes the users of a container that is to have rights over its network, and that network: it belongs to whoever
    /// makes it. The container joins both.
    pub(crate) async fn make_owned_network(&self, entry: &Entry) -> Result<Option<File>, EngineError> {
        let mut record = entry.live().record.clone();
        if record.config.raw_sockets && self.ports.has_macvlan(&record.config.networks) {
            // It was connected to one after its creation.
            record = entry.change(|live| live.record.config.raw_sockets = false);
        }
        if !record.config.owns_network() {
            return Ok(None);
        }
        let users = self.networks.own_namespace(&record.id, &record.networks()).await?;
        let failed =
            |error| EngineError::file("write", "the ID maps of the container's user namespace", error);
        Ok(Some(users.map(&record.ids().runs()).map_err(failed)?.into()))
    }

    /// Connects a container that is about to start, or that a new agent finds running.
    pub(crate) async fn plug(&self, entry: &Entry) -> Result<Plug, EngineError> {
        let mode = entry.live().record.config.isolation.namespaces.network.clone();
        match mode {
            NetworkMode::Bridge => self.plug_in(entry).await,
            NetworkMode::None => Ok(Plug::default()),
            NetworkMode::Host => Ok(Plug::of_host()),
            NetworkMode::Container(other) => self.plug_into(other),
        }
    }

    /// Brings the interfaces of a container in line with the networks in its record.
    pub(crate) async fn plug_in(&self, entry: &Entry) -> Result<Plug, EngineError> {
        let wanted = entry.live().record.networks();
        let interfaces = self.networks.plug(&entry.id, &wanted, || self.registry.fixed_addresses()).await?;
        {
            let mut live = entry.live();
            live.address = main_address(&interfaces);
            live.address_ipv6 = main_address_ipv6(&interfaces);
        }
        self.join_names(entry);
        self.plugged(&entry.id, &interfaces)
    }

    /// What a running container has of the network.
    pub(crate) fn plug_of(&self, entry: &Entry) -> Result<Plug, EngineError> {
        self.plugged(&entry.id, &self.networks.interfaces(&entry.id))
    }

    fn plugged(&self, id: &str, interfaces: &[Interface]) -> Result<Plug, EngineError> {
        let mut addresses: Vec<IpAddr> =
            interfaces.iter().flat_map(Interface::addresses).map(|(address, _)| address).collect();
        let main = main_address(interfaces).map(IpAddr::from);
        addresses.sort_by_key(|address| Some(*address) != main);
        let gateway = way_out(interfaces, |one| one.gateway_ipv4.map(IpAddr::from))
            .or_else(|| way_out(interfaces, |one| one.gateway_ipv6.map(IpAddr::from)));
        let netns = Some(open(&self.network.netns_path(id))?);
        let resolver = self.networks.resolver(interfaces);
        Ok(Plug { netns, addresses, gateway, resolver, shares_host: false })
    }

    fn plug_into(&self, mut wanted: String) -> Result<Plug, EngineError> {
        for _ in 0..CHAIN {
            let other = self.running(&wanted)?;
            let (mode, pid) = {
                let live = other.live();
                (live.record.config.isolation.namespaces.network.clone(), live.record.life.pid)
            };
            match (mode, pid) {
                (NetworkMode::Host, ..) => return Ok(Plug::of_host()),
                (NetworkMode::Container(next), ..) => wanted = next,
                (NetworkMode::Bridge, ..) => return self.plug_of(&other),
                (NetworkMode::None, Some(pid)) => {
                    let netns = open(format!("/proc/{pid}/ns/net").as_ref())?;
                    // Read after the namespace was opened: a number that is another process's by now is not taken.
                    if !agent_runtime::cgroup::is_of_container(pid, &other.id) {
                        return Err(other.wrong_state("it has just exited; start it first"));
                    }
                    return Ok(Plug { netns: Some(netns), ..Plug::default() });
                }
                _ => return Err(other.wrong_state("it has no network at the moment; start it first")),
            }
        }
        Err(EngineError::invalid("network", "the containers' --network container:NAME options form a cycle"))
    }

    fn running(&self, wanted: &str) -> Result<Arc<Entry>, EngineError> {
        let other = self.registry.resolve(wanted)?;
        match other.state().is_alive() {
            true => Ok(other),
            false => Err(other.wrong_state("another container shares its network; start it first")),
        }
    }
}

/// The address that published ports lead to: on the network that leads out, or else the first.
fn main_address(interfaces: &[Interface]) -> Option<Ipv4Addr> {
    let address = |one: &Interface| one.ipv4.map(|net| net.addr());
    let leading = way_out(interfaces, |one| one.gateway_ipv4.and_then(|_| address(one)));
    leading.or_else(|| interfaces.iter().find_map(address))
}

/// As [`main_address`], for IPv6.
fn main_address_ipv6(interfaces: &[Interface]) -> Option<Ipv6Addr> {
    let address = |one: &Interface| one.ipv6.map(|net| net.addr());
    let leading = way_out(interfaces, |one| one.gateway_ipv6.and_then(|_| address(one)));
    leading.or_else(|| interfaces.iter().find_map(address))
}

fn open(path: &std::path::Path) -> Result<File, EngineError> {
    File::open(path).map_err(|error| EngineError::file("open", path, error))
}
