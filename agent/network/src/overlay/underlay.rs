//! The network between the hosts: where the nodes are, and which routes may lead to each. Pure.
//!
//! Inside WireGuard a node has one address for direct traffic, and one more for each of the cluster's relays. All of them
//! work all the time, so a sender chooses its route alone, without its peer or a controller.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use ipnet::IpNet;

use crate::tunnel::PublicKey;
use crate::vxlan::INNER;

pub(super) const ROUTE_PREFIX: u8 = 16;
const MAX_RELAYS: u8 = 3;

/// How packets reach another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    /// VXLAN, unencrypted.
    Plain,
    /// VXLAN in WireGuard.
    Direct,
    /// The same, through the relay at this place of [`Underlay::relays`].
    Relay(u8),
}

impl Route {
    pub(super) fn encrypted() -> impl Iterator<Item = Self> {
        std::iter::once(Self::Direct).chain((0..MAX_RELAYS).map(Self::Relay))
    }

    /// A node's address inside WireGuard on this route.
    pub(super) fn inner_address(self, node: u16) -> IpAddr {
        let block = if let Self::Relay(place) = self { u32::from(place) + 1 } else { 0 };
        Ipv4Addr::from(u32::from(INNER.network()) | block << 16 | u32::from(node)).into()
    }
}

/// Whether a cluster encrypts what its nodes send each other.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Encryption {
    /// Only on encrypted networks.
    #[default]
    Off,
    /// To each node as soon as that is seen to work. Plain packets are still accepted.
    Switching,
    /// Always, except within a trusted network.
    On,
}

/// A node, as packets reach it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// Its data address.
    pub address: IpAddr,
    /// Where the controllers see it, if a NAT is in between.
    pub public_address: Option<IpAddr>,
    /// Tells two agents of one host apart.
    pub api_port: u16,
    /// Its WireGuard key.
    pub key: Option<PublicKey>,
    /// Its agent uses WireGuard only for encrypted networks, and lets no probes in.
    pub is_outdated: bool,
    /// It accepts no connections from the controllers, and so probably none from other sites.
    pub is_outbound_only: bool,
    /// A controller runs on its host.
    pub is_manager: bool,
}

impl From<IpAddr> for Node {
    fn from(address: IpAddr) -> Self {
        Self {
            address,
            public_address: None,
            api_port: 0,
            key: None,
            is_outdated: false,
            is_outbound_only: false,
            is_manager: false,
        }
    }
}

/// The nodes of a cluster, seen from one of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Underlay {
    /// The number of this host; 0 while it has none, and then it reaches nobody.
    pub own: u16,
    /// The UDP port of VXLAN, the same on all nodes.
    pub port: u16,
    /// All of them, this one too, by number.
    pub nodes: BTreeMap<u16, Node>,
    /// The cluster's setting.
    pub encryption: Encryption,
    /// Two nodes within one of these ranges need no encryption.
    pub trusted: Vec<IpNet>,
    /// The nodes that pass packets on for others.
    pub relays: Vec<u16>,
    /// Where this node reaches controllers. A manager behind a NAT does not know that address of its own.
    pub controllers: Vec<IpAddr>,
}

impl Underlay {
    pub(super) fn own_node(&self) -> Option<&Node> {
        self.nodes.get(&self.own)
    }

    /// The UDP port of WireGuard.
    pub fn tunnel_port(&self) -> u16 {
        self.port.checked_add(1).unwrap_or_else(|| self.port - 1)
    }

    /// Whether packets for the node need not leave this host. Each agent of a host has the routes to its own tasks.
    pub(super) fn is_here(&self, number: u16) -> bool {
        number == self.own
            || self.own_node().zip(self.nodes.get(&number)).is_some_and(|(own, node)| {
                let is_beside = node.api_port != own.api_port || own.api_port == 0;
                node.address == own.address && node.public_address == own.public_address && is_beside
            })
    }

    /// The nodes on other hosts.
    pub(crate) fn peers(&self) -> impl Iterator<Item = (u16, &Node)> {
        self.nodes.iter().map(|(number, node)| (*number, node)).filter(|(number, _)| !self.is_here(*number))
    }

    pub(crate) fn is_trusted(&self, node: &Node) -> bool {
        let has_both = |range: &IpNet| {
            range.contains(&node.address) && self.own_node().is_some_and(|own| range.contains(&own.address))
        };
        self.trusted.iter().any(has_both)
    }

    pub(super) fn relay(&self, route: Route) -> Option<u16> {
        let Route::Relay(place) = route else { return None };
        self.relays.get(usize::from(place)).copied()
    }

    /// The routes that may be used to and from a node, the best first.
    pub(crate) fn routes(&self, number: u16, node: &Node) -> Vec<Route> {
        let mut routes = match self.encryption {
            Encryption::Off => return vec![Route::Plain],
            _ if node.is_outdated => return vec![Route::Plain],
            _ if self.is_trusted(node) => vec![Route::Plain, Route::Direct],
            Encryption::Switching => vec![Route::Direct, Route::Plain],
            Encryption::On => vec![Route::Direct],
        };
        let is_third = |relay: u16| relay != number && relay != self.own;
        routes.extend(Route::encrypted().filter(|route| self.relay(*route).is_some_and(is_third)));
        routes
    }

    /// The one of `routes` that is used until probes know better.
    pub(super) fn likely_route(&self, node: &Node, routes: &[Route]) -> Route {
        let elsewhere = self.own_node().filter(|own| own.public_address != node.public_address);
        let is_likely = |route: &&Route| match (route, elsewhere) {
            (Route::Plain, Some(_)) => false,
            (Route::Direct, Some(own)) => !(own.is_outbound_only && node.is_outbound_only),
            _ => true,
        };
        routes.iter().find(is_likely).or(routes.first()).copied().unwrap_or(Route::Direct)
    }

    /// Where a node's WireGuard is tried after so many failures. The port of VXLAN comes last: nodes accept WireGuard
    /// there too, for firewalls that were set up for Swarm.
    pub(super) fn endpoint(&self, node: &Node, attempt: usize) -> SocketAddr {
        let mut addresses: Vec<IpAddr> = std::iter::once(node.address).chain(node.public_address).collect();
        if self.own_node().is_some_and(|own| own.public_address.is_none()) {
            addresses.reverse();
        }
        if node.is_manager {
            addresses.extend(
                self.controllers
                    .iter()
                    .filter(|address| self.nodes.values().all(|node| node.address != **address)),
            );
        }
        let port = if (attempt / addresses.len()).is_multiple_of(2) { self.tunnel_port() } else { self.port };
        SocketAddr::new(addresses[attempt % addresses.len()], port)
    }

    /// The addresses inside WireGuard that are behind a node.
    pub(super) fn inner_ranges(&self, number: u16) -> Vec<IpNet> {
        let range = |route: Route| match self.relay(route) {
            Some(relay) if relay == number => IpNet::new(route.inner_address(0), ROUTE_PREFIX).ok(),
            relay => (route == Route::Direct || relay == Some(self.own))
                .then(|| route.inner_address(number).into()),
        };
        Route::encrypted().filter_map(range).collect()
    }
}
