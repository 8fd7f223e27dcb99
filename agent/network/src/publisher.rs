//! Holds the host's ports and drives the packet filter: which ports this host serves, who answers them, and what the
//! rules know of networks, nodes and services.
//!
//! Everything is set, not added: a call makes the kernel as it says, in one transaction of what differs. What no call
//! has named since the agent started stays as the agent before left it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use agent_base::problems;
use ipnet::IpNet;

use super::error::NetworkError;
use super::nft::{BridgeRules, Filter, OverlayRules, Sender, UnderlayRules, stale};
use super::port::{Held, HostPorts, PublishedPort, hold, merge};
use crate::relay::Targets;
use crate::teams::Teams;

/// How interfaces of ours begin: bridges that people made, and the host ends of tasks.
const OTHER_BRIDGES: &str = "rn-*";
const TASKS: &str = "rv*";

/// The packet filter of one host. Synchronous: a change is one exchange with the kernel.
#[derive(Debug)]
pub struct Publisher {
    filter: Filter,
    held: BTreeMap<HostPorts, Held>,
    /// What was published last; `None` as long as nobody has said.
    published: Option<BTreeMap<HostPorts, Targets>>,
    bridges: BTreeMap<String, BridgeRules>,
    /// Ranges of the cluster's networks.
    overlays: Vec<IpNet>,
    /// The table for bridges; there is none as long as nobody could send anything.
    watch: Option<Filter>,
    /// Since when that table has watched nobody.
    watch_unused_since: Option<Instant>,
    /// It then stays until [`Publisher::remove_unused_watch`]: removing it takes as long as running a container.
    pub(super) keeps_unused_watch: bool,
    name: String,
    /// Held ports listen.
    pub(super) listens: bool,
    /// The host's firewall has refused our rules.
    pub(super) is_blocked: bool,
}

impl Publisher {
    /// The packet filter of the agent whose first bridge this is.
    pub(super) fn open(bridge: &str) -> Result<Self, NetworkError> {
        let filter = Filter::open(bridge)?;
        let name = bridge.to_owned();
        let held = BTreeMap::new();
        let bridges = BTreeMap::new();
        let overlays = Vec::new();
        let mut publisher = Self {
            filter,
            held,
            published: None,
            bridges,
            overlays,
            watch: None,
            watch_unused_since: None,
            keeps_unused_watch: false,
            name,
            listens: false,
            is_blocked: false,
        };
        publisher.restore()?;
        Ok(publisher)
    }

    /// Makes the host serve exactly these ports. Ports that belong to somebody else are left out and returned.
    pub(super) fn set(&mut self, ports: Vec<PublishedPort>) -> Result<Vec<NetworkError>, NetworkError> {
        let mut wanted = merge(ports);
        let mut refused = Vec::new();
        let mut fresh = BTreeMap::new();
        let own = self.own();
        // A port that changes its address is free for the new one.
        self.held
            .retain(|old, _| wanted.contains_key(old) || !wanted.keys().any(|new| is_same_port(*old, *new)));
        wanted.retain(|ports, _| {
            if self.held.contains_key(ports) {
                return true;
            }
            let held = hold(*ports, &own)
                .and_then(|mut held| if self.listens { held.listen().map(|()| held) } else { Ok(held) });
            match held {
                Ok(held) => fresh.insert(*ports, held).is_none(),
                Err(error) => {
                    refused.push(error);
                    false
                }
            }
        });
        // An error gives the fresh ports back and leaves what was.
        self.filter.set_ports(wanted.iter().map(|(ports, targets)| (*ports, targets)))?;
        self.filter.forget(&stale(self.published.as_ref(), &wanted));
        self.held.append(&mut fresh);
        self.held.retain(|ports, _| wanted.contains_key(ports));
        for (ports, held) in &mut self.held {
            wanted.get(ports).into_iter().for_each(|targets| held.lead(targets));
        }
        self.published = Some(wanted);
        Ok(refused)
    }

    /// Whether the ports could be published now, or are.
    pub(super) fn check(&self, ports: HostPorts) -> Result<(), NetworkError> {
        let is_held =
            self.held.contains_key(&ports) || self.held.keys().any(|held| is_same_port(*held, ports));
        if is_held { Ok(()) } else { hold(ports, &self.own()).map(drop) }
    }

    /// The ranges of all networks, on which this host answers for names.
    fn own(&self) -> Vec<IpNet> {
        let bridges = self.bridges.values().flat_map(|rules| &rules.subnets);
        bridges.chain(&self.overlays).copied().collect()
    }

    /// Makes the rules know exactly these bridges, by their interfaces. To be called once with all that there are,
    /// before single ones are changed.
    pub fn set_bridges(&mut self, bridges: BTreeMap<String, BridgeRules>) -> Result<(), NetworkError> {
        self.filter.set_bridges(&bridges)?;
        self.bridges = bridges;
        Ok(())
    }

    /// Changes what the rules know of the bridge with this interface; `None`: it is no more.
    pub fn set_bridge(&mut self, interface: &str, rules: Option<BridgeRules>) -> Result<(), NetworkError> {
        self.filter.set_bridge(interface, self.bridges.get(interface), rules.as_ref())?;
        match rules {
            Some(rules) => self.bridges.insert(interface.to_owned(), rules),
            None => self.bridges.remove(interface),
        };
        Ok(())
    }

    /// Makes the rules know exactly these networks of the cluster.
    pub fn set_overlays(&mut self, networks: &[OverlayRules]) -> Result<(), NetworkError> {
        self.filter.set_overlays(networks)?;
        if self.overlays.is_empty()
            && !networks.is_empty()
            && let Err(error) = crate::sysctl::keep_half_closed_connections()
        {
            tracing::warn!(?error, "half-closed connections to services may break after a minute of silence");
        }
        self.overlays = networks.iter().flat_map(|network| network.subnets.iter().copied()).collect();
        Ok(())
    }

    /// Makes exactly these nodes known: by hardware address on the tunnel, the mark of connections that came through
    /// them. `hosts` are their own addresses, `leading` the ports from which this node leads clients on to others.
    pub fn set_nodes(
        &mut self,
        nodes: &BTreeMap<[u8; 6], u32>,
        hosts: &[IpAddr],
        leading: &RangeInclusive<u16>,
    ) -> Result<(), NetworkError> {
        self.filter.set_nodes(nodes, hosts, leading)
    }

    /// Sets whom this host's tasks reach on the ingress network.
    pub fn set_teams(&mut self, teams: &Teams) -> Result<(), NetworkError> {
        self.filter.set_teams(teams)
    }

    /// Sets which hosts may send to the cluster's networks.
    pub fn set_underlay(&mut self, rules: UnderlayRules) -> Result<(), NetworkError> {
        self.filter.set_underlay(rules)?;
        self.pass_firewalls();
        Ok(())
    }

    /// Makes exactly these virtual addresses lead to their targets, in turn.
    pub fn set_services(&mut self, services: &[(IpAddr, Vec<IpAddr>)]) -> Result<(), NetworkError> {
        self.filter.set_services(services, true)
    }

    /// Makes these virtual addresses lead to their targets, and to nowhere those without; others stay as they are.
    pub fn change_services(&mut self, services: &[(IpAddr, Vec<IpAddr>)]) -> Result<(), NetworkError> {
        self.filter.set_services(services, false)
    }

    /// Makes connections to exactly these virtual addresses wait, while those lead nowhere.
    pub fn set_asleep(&mut self, addresses: &BTreeSet<IpAddr>) -> Result<(), NetworkError> {
        self.filter.set_asleep(addresses)
    }

    /// Those of the sleeping `addresses` to which somebody has tried to connect since the last call.
    pub fn take_wanted(&mut self, addresses: BTreeSet<IpAddr>) -> Result<BTreeSet<IpAddr>, NetworkError> {
        self.filter.take_wanted(addresses)
    }

    /// Closes exactly these ports of TCP of this host to containers.
    pub fn set_control_ports(&mut self, ports: &[u16]) -> Result<(), NetworkError> {
        self.filter.set_control_ports(ports)?;
        self.pass_firewalls();
        Ok(())
    }

    /// Makes exactly these containers, by the host ends of their interfaces, send as nobody but themselves: those that
    /// have rights over their network, and could.
    pub fn set_senders(&mut self, senders: &BTreeMap<String, Sender>) -> Result<(), NetworkError> {
        if self.watch.is_none() {
            self.watch = Filter::open_watch(&self.name, !senders.is_empty())?;
        }
        self.watch_unused_since = senders.is_empty().then(Instant::now);
        if !self.keeps_unused_watch {
            self.remove_unused_watch(Duration::ZERO)?;
        }
        self.watch.as_mut().map_or(Ok(()), |watch| watch.set_senders(senders))
    }

    /// Whether the table of anti-spoofing rules exists and watches nobody.
    pub(super) fn has_unused_watch(&self) -> bool {
        self.watch.is_some() && self.watch_unused_since.is_some()
    }

    /// Removes the table of anti-spoofing rules if it has watched nobody for this long.
    pub(super) fn remove_unused_watch(&mut self, time: Duration) -> Result<(), NetworkError> {
        let is_due = self.watch_unused_since.is_some_and(|since| since.elapsed() >= time);
        self.watch.take_if(|_| is_due).map_or(Ok(()), |mut watch| watch.remove())
    }

    /// Bytes that the kernel was told since the agent started: what changes cost beside their time.
    pub fn told(&self) -> u64 {
        self.filter.told()
    }

    /// Writes the rules again if they were flushed.
    pub(super) fn restore(&mut self) -> Result<(), NetworkError> {
        self.watch.as_mut().map_or(Ok(()), Filter::restore)?;
        self.filter.restore()?;
        self.pass_firewalls();
        Ok(())
    }

    fn pass_firewalls(&mut self) {
        let passed = self.filter.pass_firewalls(&[&self.name, OTHER_BRIDGES, TASKS]);
        problems::track("firewall", "containers may have no DNS and no way out", &passed);
        self.is_blocked = passed.is_err();
    }

    /// Whether a change was made by the socket with this number of the kernel's, which is one of ours.
    pub(super) fn is_own(&self, port: u32) -> bool {
        port == self.filter.port() || self.watch.as_ref().is_some_and(|watch| port == watch.port())
    }

    /// Gives every port back and removes the table.
    pub(super) fn remove(&mut self) -> Result<(), NetworkError> {
        self.watch.as_mut().map_or(Ok(()), Filter::remove)?;
        self.filter.remove()?;
        self.held.clear();
        Ok(())
    }
}

/// Whether both are one port, on addresses that overlap. When an update changes a port's address, new tasks start while
/// the old address is still held.
fn is_same_port(one: HostPorts, other: HostPorts) -> bool {
    one.count == 1 && other.count == 1 && one.conflicts(&other)
}
