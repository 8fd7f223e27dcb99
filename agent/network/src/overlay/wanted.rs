//! What a host is to know of the cluster's networks, and which entries of the kernel follow from it. Pure: the same set
//! gives the same entries, however it came about.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use ipnet::IpNet;

use crate::tunnel::{Peer, PrivateKey, process::Launcher};

use super::entry::{Device, Family, Key, MAIN, Rule, Value, own_address, return_mark};
use super::paths::{Path, Paths, VXLAN_OVERHEAD, WIREGUARD_OVERHEAD};
use super::state::MIN_IPV6_MTU;
use super::underlay::{Encryption, Route, Underlay};
use super::wireguard;

/// All that a host has to know to reach the tasks of the others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OverlaySet {
    /// The nodes.
    pub underlay: Underlay,
    /// Ranges of the networks, by id.
    pub networks: BTreeMap<String, Vec<IpNet>>,
    /// The number of the node that has a task, by address of the task. Those of this host may be left out.
    pub tasks: BTreeMap<IpAddr, u16>,
    /// Ids of networks whose packets go from node to node encrypted, or not at all.
    pub encrypted: BTreeSet<String>,
    /// This node's key for WireGuard.
    pub own_key: Option<PrivateKey>,
    /// For a kernel without WireGuard; `None`: it then runs on a thread of this process.
    pub launcher: Option<Launcher>,
}

/// What is new, changed, or gone (`None`). Nodes and encrypted networks change seldom: for them the whole set is given again.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OverlayChange {
    /// As [`OverlaySet::networks`].
    pub networks: BTreeMap<String, Option<Vec<IpNet>>>,
    /// As [`OverlaySet::tasks`].
    pub tasks: BTreeMap<IpAddr, Option<u16>>,
}

/// Entries by key; `None` for those that are to go.
pub(super) type Entries = BTreeMap<Key, Option<Value>>;

impl OverlaySet {
    /// Every entry there is to be.
    pub(super) fn entries(&self, paths: &Paths) -> BTreeMap<Key, Value> {
        let nodes = self
            .underlay
            .peers()
            .filter_map(|(number, peer)| {
                Some(node(number, self.plain_address(peer.address), paths.get(number)?))
            })
            .flatten()
            .chain(self.own_entries());
        let networks = self.networks.values().flatten().flat_map(|subnet| network(*subnet));
        let tasks = self.tasks.iter().filter_map(|(address, node)| self.task(*address, *node, paths));
        let rules =
            Family::BOTH.into_iter().flat_map(|family| [Rule::Skip, Rule::End].map(|rule| (family, rule)));
        let rules = rules.map(|(family, rule)| (Key::Rule(family, rule), Value::Present));
        nodes.chain(networks).chain(tasks).chain(rules).collect()
    }

    /// Whether any network has addresses of IPv6.
    pub(super) fn has_ipv6(&self) -> bool {
        self.networks.values().flatten().any(|subnet| subnet.addr().is_ipv6())
    }

    /// Takes the change in; the entries that it touches, as they are to be.
    pub(super) fn change(&mut self, change: OverlayChange, paths: &Paths) -> Entries {
        let mut entries = Entries::new();
        for (id, subnets) in change.networks {
            let old = match &subnets {
                Some(subnets) => self.networks.insert(id, subnets.clone()),
                None => self.networks.remove(&id),
            };
            let (old, new) = [old, subnets]
                .map(|subnets| subnets.unwrap_or_default().into_iter().flat_map(network).collect())
                .into();
            replace(&mut entries, old, new);
        }
        for (address, node) in change.tasks {
            let old = match node {
                Some(node) => self.tasks.insert(address, node),
                None => self.tasks.remove(&address),
            };
            let (old, new) = [old, node]
                .map(|node| node.and_then(|node| self.task(address, node, paths)).into_iter().collect())
                .into();
            replace(&mut entries, old, new);
        }
        entries
    }

    fn encrypted_ranges(&self) -> impl Iterator<Item = &IpNet> {
        self.encrypted.iter().filter_map(|id| self.networks.get(id)).flatten()
    }

    pub(super) fn is_encrypted(&self, address: IpAddr) -> bool {
        self.encrypted_ranges().any(|range| range.contains(&address))
    }

    /// Whether anything is to be encrypted for other hosts.
    pub fn needs_wireguard(&self) -> bool {
        let encrypts = self.underlay.encryption != Encryption::Off || !self.encrypted.is_empty();
        encrypts && self.underlay.own_node().is_some() && self.underlay.peers().next().is_some()
    }

    fn tasks_in(&self, range: &IpNet) -> impl Iterator<Item = (&IpAddr, &u16)> {
        self.tasks.range(range.network()..=range.broadcast())
    }

    /// The nodes with tasks on an encrypted network on which this host has one too.
    pub(super) fn encrypted_neighbours(&self) -> BTreeSet<u16> {
        let shared = self
            .encrypted_ranges()
            .filter(|range| self.tasks_in(range).any(|(_, node)| *node == self.underlay.own));
        shared.flat_map(|range| self.tasks_in(range)).map(|(_, node)| *node).collect()
    }

    /// A node as WireGuard knows it, without its tasks.
    pub(super) fn peer(&self, paths: &Paths, number: u16) -> Option<Peer> {
        let own = self.underlay.own_node()?;
        let node = self.underlay.nodes.get(&number)?;
        let endpoint = paths.endpoint(&self.underlay, number)?;
        let keepalive =
            !node.is_outbound_only && (own.is_outbound_only || endpoint.port() == self.underlay.port);
        Some(Peer {
            key: node.key.filter(|key| Some(*key) != own.key)?,
            endpoint,
            allowed: self.underlay.inner_ranges(number),
            keepalive,
        })
    }

    /// All peers of WireGuard. Tasks of encrypted networks are behind their own node, never behind a relay.
    pub(super) fn peers(&self, paths: &Paths) -> Vec<Peer> {
        let mut tasks: BTreeMap<u16, Vec<IpNet>> = BTreeMap::new();
        for (address, node) in self.encrypted_ranges().flat_map(|range| self.tasks_in(range)) {
            tasks.entry(*node).or_default().push((*address).into());
        }
        // A host that has joined again may be listed twice, with one key.
        let mut peers = BTreeMap::new();
        for number in self.underlay.nodes.keys() {
            let tasks = tasks.remove(number).unwrap_or_default();
            let is_needed = self.underlay.encryption != Encryption::Off || !tasks.is_empty();
            if is_needed && let Some(mut peer) = self.peer(paths, *number) {
                let allowed = std::mem::take(&mut peer.allowed);
                peers.entry(peer.key).or_insert(peer).allowed.extend(allowed.into_iter().chain(tasks));
            }
        }
        peers.into_values().collect()
    }

    /// Plain VXLAN reaches only addresses of this host's family.
    fn plain_address(&self, address: IpAddr) -> Option<IpAddr> {
        self.underlay
            .own_node()
            .is_some_and(|own| own.address.is_ipv4() == address.is_ipv4())
            .then_some(address)
    }

    fn own_entries(&self) -> impl Iterator<Item = (Key, Value)> {
        let own = self.underlay.own;
        let outer = Device::VXLAN.into_iter().flat_map(move |device| {
            Family::BOTH.map(|family| Key::Address(device, own_address(own, family)))
        });
        let inner =
            Route::encrypted().map(move |route| Key::Address(Device::WireGuard, route.inner_address(own)));
        outer.chain(inner).map(|key| (key, Value::Present))
    }

    fn task(&self, address: IpAddr, node: u16, paths: &Paths) -> Option<(Key, Value)> {
        let path = paths.get(node)?;
        let family = Family::of(address);
        if !self.is_encrypted(address) {
            return Some((Key::Route(MAIN, address.into()), via(node, path, family)));
        }
        // WireGuard knows which node has it, and carries it without VXLAN.
        let mtu = path.mtu + VXLAN_OVERHEAD - if path.route == Route::Plain { WIREGUARD_OVERHEAD } else { 0 };
        Some((Key::Encrypted(address.into()), Value::Mtu(allowed_mtu(mtu.min(wireguard::MTU), family))))
    }
}

/// Both interfaces of VXLAN know every node, so that probes can try the one that is not in use.
fn node(number: u16, plain_address: Option<IpAddr>, path: Path) -> Vec<(Key, Value)> {
    let mut entries =
        vec![(Key::Forward(Device::Tunnelled, number), Value::At(path.route.inner_address(number)))];
    entries.extend(plain_address.map(|address| (Key::Forward(Device::Plain, number), Value::At(address))));
    for family in Family::BOTH {
        entries.extend(Device::VXLAN.map(|device| (Key::Neighbour(device, number, family), Value::Present)));
        entries.extend([
            (Key::Route(MAIN, own_address(number, family).into()), via(number, path, family)),
            (Key::Rule(family, Rule::Node(number)), Value::Present),
            (Key::Route(return_mark(number), family.everything()), via(number, path, family)),
        ]);
    }
    entries
}

fn via(node: u16, path: Path, family: Family) -> Value {
    Value::Via { node, device: Device::of(path.route), mtu: allowed_mtu(path.mtu, family) }
}

fn allowed_mtu(mtu: u32, family: Family) -> u32 {
    if family == Family::V6 { mtu.max(MIN_IPV6_MTU) } else { mtu }
}

/// What goes and does not come again is to go.
fn replace(entries: &mut Entries, old: Vec<(Key, Value)>, new: Vec<(Key, Value)>) {
    entries.extend(old.into_iter().map(|(key, _)| (key, None)));
    entries.extend(new.into_iter().map(|(key, value)| (key, Some(value))));
}

fn network(subnet: IpNet) -> [(Key, Value); 2] {
    [
        (Key::Address(Device::Gateways, gateway(subnet)), Value::Present),
        // What no task has must not leave by the default route.
        (Key::Route(MAIN, subnet.trunc()), Value::Unreachable),
    ]
}

/// The first address of a range: every node has it, for its own tasks.
pub fn gateway(subnet: IpNet) -> IpAddr {
    match subnet.network() {
        IpAddr::V4(address) => IpAddr::V4((u32::from(address) | 1).into()),
        IpAddr::V6(address) => IpAddr::V6((u128::from(address) | 1).into()),
    }
}

#[cfg(test)]
mod tests;
