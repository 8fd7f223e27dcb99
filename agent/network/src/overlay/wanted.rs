//! What a host is to know of the cluster's networks, and which entries of the kernel follow from it. Pure: the same set
//! gives the same entries, however it came about.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

use ipnet::IpNet;

use crate::tunnel::{Peer, PrivateKey, PublicKey};

use super::entry::{Device, Family, Key, MAIN, Rule, Value, own_address, return_mark};

/// All that a host has to know to reach the tasks of the others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OverlaySet {
    /// The number of this host; 0 while it has none, and then it reaches nobody.
    pub own: u16,
    /// The UDP port to which packets for containers go, the same on all nodes.
    pub port: u16,
    /// Where packets of containers reach each node, this one too, by number.
    pub nodes: BTreeMap<u16, IpAddr>,
    /// Ranges of the networks, by id.
    pub networks: BTreeMap<String, Vec<IpNet>>,
    /// The number of the node that has a task, by address of the task. Those of this host may be left out.
    pub tasks: BTreeMap<IpAddr, u16>,
    /// Ids of networks whose packets go from node to node encrypted, or not at all.
    pub encrypted: BTreeSet<String>,
    /// By which other nodes know this one there; without it encrypted networks end at this host.
    pub own_key: Option<PrivateKey>,
    /// By which nodes are known there, by number.
    pub keys: BTreeMap<u16, PublicKey>,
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
    pub(super) fn entries(&self) -> BTreeMap<Key, Value> {
        let nodes = self.nodes.iter().flat_map(|(number, at)| self.node(*number, *at));
        let networks = self.networks.values().flatten().flat_map(|subnet| network(*subnet));
        let tasks = self.tasks.iter().filter_map(|(address, node)| self.task(*address, *node));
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
    pub(super) fn change(&mut self, change: OverlayChange) -> Entries {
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
                .map(|node| node.and_then(|node| self.task(address, node)).into_iter().collect())
                .into();
            replace(&mut entries, old, new);
        }
        entries
    }

    fn encrypted_ranges(&self) -> impl Iterator<Item = &IpNet> {
        self.encrypted.iter().filter_map(|id| self.networks.get(id)).flatten()
    }

    fn is_encrypted(&self, address: IpAddr) -> bool {
        self.encrypted_ranges().any(|range| range.contains(&address))
    }

    /// The UDP port to which encrypted packets go: the next one.
    pub(super) fn encrypted_port(&self) -> u16 {
        self.port.checked_add(1).unwrap_or(self.port - 1)
    }

    /// Nodes that have tasks on encrypted networks, as the tunnel to them knows them.
    pub(super) fn peers(&self) -> Vec<Peer> {
        let mut behind: BTreeMap<u16, Vec<IpNet>> = BTreeMap::new();
        for (address, node) in &self.tasks {
            if !self.is_here(*node) && self.is_encrypted(*address) {
                behind.entry(*node).or_default().push((*address).into());
            }
        }
        let peer = |(node, allowed)| {
            let endpoint = SocketAddr::new(*self.nodes.get(&node)?, self.encrypted_port());
            Some(Peer { key: *self.keys.get(&node)?, endpoint, allowed })
        };
        behind.into_iter().filter_map(peer).collect()
    }

    fn node(&self, number: u16, data_address: IpAddr) -> Vec<(Key, Value)> {
        if number == self.own {
            let own = Family::BOTH.map(|family| Key::Address(Device::Tunnel, own_address(number, family)));
            return own.map(|key| (key, Value::Present)).into();
        }
        if self.is_here(number) {
            return Vec::new();
        }
        let mut entries = vec![(Key::Forward(number), Value::At(data_address))];
        for family in Family::BOTH {
            let back = Key::Route(return_mark(number), family.everything());
            entries.extend([
                (Key::Neighbour(number, family), Value::Present),
                (Key::Route(MAIN, own_address(number, family).into()), Value::Via(number)),
                (Key::Rule(family, Rule::Node(number)), Value::Present),
                (back, Value::Via(number)),
            ]);
        }
        entries
    }

    /// Whether packets for the node need not leave this host. Two agents of one host have the same data address, and each
    /// has routes to its own tasks.
    fn is_here(&self, number: u16) -> bool {
        let own = self.nodes.get(&self.own);
        number == self.own || own.is_some() && self.nodes.get(&number) == own
    }

    fn task(&self, address: IpAddr, node: u16) -> Option<(Key, Value)> {
        let entry = match self.is_encrypted(address) {
            // The tunnel knows which node has it.
            true => (Key::Encrypted(address.into()), Value::Present),
            false => (Key::Route(MAIN, address.into()), Value::Via(node)),
        };
        (!self.is_here(node)).then_some(entry)
    }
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
