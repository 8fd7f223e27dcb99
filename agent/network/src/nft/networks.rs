//! Networks as elements: what the rules have to know of a bridge, and of the networks of a cluster.

use std::{collections::BTreeMap, net::IpAddr, ops::RangeInclusive};

use ipnet::IpNet;

use super::{
    Filter,
    base::of,
    entry::{Key, Value, interface, octets},
    expression::Family,
    overlay,
    set::Set,
    state::State,
};
use crate::error::NetworkError;

/// What may pass to and from a bridge.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BridgeRules {
    /// Its addresses.
    pub subnets: Vec<IpNet>,
    /// Nothing outside of it is reached from it.
    pub internal: bool,
    /// Its containers go out by the host's address.
    pub masquerade: bool,
    /// Its containers do not reach each other but by published ports. The ports of the bridge have to be isolated as
    /// well (`IFLA_BRPORT_ISOLATED`): here is only what goes by way of the host.
    pub isolated: bool,
}

/// What may pass to and from a network of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OverlayRules {
    /// Its addresses.
    pub subnets: Vec<IpNet>,
    /// Nothing outside of it is reached from it.
    pub internal: bool,
    /// None of its packets goes to or comes from other nodes in plain.
    pub encrypted: bool,
}

/// Those with ports: TCP, UDP and SCTP.
const PROTOCOLS: [u8; 3] = [6, 17, 132];

const BRIDGES: [Set; 6] =
    [Set::Bridges, Set::Within, Set::Internal, Set::Masqueraded, Set::Bridged4, Set::Bridged6];
/// The sets that networks of the cluster are in.
pub(super) const OVERLAYS: [Set; 8] = [
    Set::Overlays4,
    Set::Overlays6,
    Set::Pairs4,
    Set::Pairs6,
    Set::Closed4,
    Set::Closed6,
    Set::Encrypted4,
    Set::Encrypted6,
];

impl BridgeRules {
    fn keys(&self, name: &str) -> impl Iterator<Item = Key> {
        let name = interface(name);
        let within = [&name[..], &name[..]].concat();
        let by_name = [
            (true, Set::Bridges, name.clone()),
            (!self.isolated, Set::Within, within),
            (self.internal, Set::Internal, name.clone()),
            (self.masquerade && !self.internal, Set::Masqueraded, name),
        ];
        let by_name = by_name.into_iter().filter(|(is, ..)| *is).map(|(_, set, key)| Key::new(set, key));
        let bridged = |subnet: &IpNet| Key::subnet(sets(*subnet, Set::Bridged4, Set::Bridged6), *subnet);
        by_name.chain(self.subnets.iter().flat_map(bridged))
    }

    /// Its subnets, if its containers go out under their own addresses.
    fn routed(&self) -> &[IpNet] {
        if self.masquerade || self.internal { &[] } else { &self.subnets }
    }
}

impl OverlayRules {
    fn keys(&self) -> impl Iterator<Item = Key> {
        self.subnets.iter().flat_map(|subnet| {
            let first = octets(subnet.network());
            let last = octets(subnet.broadcast());
            let pair = Key::range(
                sets(*subnet, Set::Pairs4, Set::Pairs6),
                [&first[..], &first[..]].concat(),
                [&last[..], &last[..]].concat(),
            );
            let closed = sets(*subnet, Set::Closed4, Set::Closed6);
            let closed = self.internal.then(|| Key::subnet(closed, *subnet)).into_iter().flatten();
            let encrypted = sets(*subnet, Set::Encrypted4, Set::Encrypted6);
            let encrypted = self.encrypted.then(|| Key::subnet(encrypted, *subnet)).into_iter().flatten();
            let all = Key::subnet(sets(*subnet, Set::Overlays4, Set::Overlays6), *subnet);
            std::iter::once(pair).chain(all).chain(closed).chain(encrypted)
        })
    }
}

fn sets(subnet: IpNet, v4: Set, v6: Set) -> Set {
    of(Family::of(subnet.addr()), v4, v6)
}

/// A state of elements that lead to nothing.
fn state(keys: impl Iterator<Item = Key>) -> State {
    State { entries: keys.map(|key| (key, Value::Nothing)).collect(), ..State::default() }
}

impl Filter {
    /// Makes the rules know exactly these bridges, by their interfaces.
    pub(crate) fn set_bridges(
        &mut self,
        bridges: &BTreeMap<String, BridgeRules>,
    ) -> Result<(), NetworkError> {
        let wanted = state(bridges.iter().flat_map(|(name, rules)| rules.keys(name)));
        let old = self.state.keys(&BRIDGES);
        // The rules may have been flushed while no agent ran.
        let were_gone = old.is_empty();
        self.routed = bridges.values().flat_map(BridgeRules::routed).copied().collect();
        self.replace(old, wanted).map_err(|error| self.failed("change the bridges", error))?;
        if were_gone {
            self.forget_unfiltered();
        }
        Ok(())
    }

    /// Changes what the rules know of one bridge.
    pub(crate) fn set_bridge(
        &mut self,
        name: &str,
        before: Option<&BridgeRules>,
        now: Option<&BridgeRules>,
    ) -> Result<(), NetworkError> {
        let keys = |rules: &BridgeRules| rules.keys(name).collect::<Vec<_>>();
        let wanted = state(now.map(keys).unwrap_or_default().into_iter());
        let replaced = self.replace(before.map(keys).unwrap_or_default(), wanted);
        replaced.map_err(|error| self.failed("change a bridge", error))?;
        self.routed.retain(|subnet| before.is_none_or(|before| !before.subnets.contains(subnet)));
        self.routed.extend(now.map(BridgeRules::routed).unwrap_or_default());
        Ok(())
    }

    pub(super) fn ensure_overlay_chains(&mut self) -> Result<(), NetworkError> {
        if !self.has_overlays {
            let mut batch = self.socket.batch(self.sees, &self.table);
            overlay::write(&mut batch);
            let written = self.socket.commit(batch);
            written.map_err(|error| self.failed("write the rules of the cluster's networks", error))?;
            self.has_overlays = true;
        }
        Ok(())
    }

    /// Makes the rules know exactly these networks of the cluster.
    pub(crate) fn set_overlays(&mut self, networks: &[OverlayRules]) -> Result<(), NetworkError> {
        let wanted = state(networks.iter().flat_map(OverlayRules::keys));
        if !networks.is_empty() {
            self.ensure_overlay_chains()?;
        }
        let replaced = self.replace(self.state.keys(&OVERLAYS), wanted);
        replaced.map_err(|error| self.failed("change the cluster's networks", error))
    }

    /// Makes exactly these nodes known: by hardware address, the mark of connections that came through them; and their own
    /// addresses. `leading` are this node's own ports for clients that it leads on to others.
    pub(crate) fn set_nodes(
        &mut self,
        nodes: &BTreeMap<[u8; 6], u32>,
        hosts: &[IpAddr],
        leading: &RangeInclusive<u16>,
    ) -> Result<(), NetworkError> {
        let entry = |(hardware, mark): (&[u8; 6], &u32)| {
            (Key::new(Set::Nodes, hardware.to_vec()), Value::Data(mark.to_ne_bytes().to_vec()))
        };
        let host = |address: &IpAddr| {
            let set = of(Family::of(*address), Set::Hosts4, Set::Hosts6);
            (Key::new(set, octets(*address)), Value::Nothing)
        };
        let port = |port: &u16| [&port.to_be_bytes()[..], &[0, 0]].concat();
        let ports = [port(leading.start()), port(leading.end())].concat();
        let leading =
            PROTOCOLS.map(|protocol| (Key::new(Set::Leading, vec![protocol]), Value::Data(ports.clone())));
        let leading = leading.into_iter().filter(|_| !nodes.is_empty());
        let entries = nodes.iter().map(entry).chain(hosts.iter().map(host)).chain(leading).collect();
        let wanted = State { entries, ..State::default() };
        let sets = [Set::Nodes, Set::Hosts4, Set::Hosts6, Set::Leading];
        let replaced = self.replace(self.state.keys(&sets), wanted);
        replaced.map_err(|error| self.failed("change the nodes", error))
    }

    /// Closes exactly these ports of TCP of this host to containers.
    pub(crate) fn set_control_ports(&mut self, ports: &[u16]) -> Result<(), NetworkError> {
        let wanted = state(ports.iter().map(|port| Key::new(Set::Control, port.to_be_bytes().to_vec())));
        let replaced = self.replace(self.state.keys(&[Set::Control]), wanted);
        replaced.map_err(|error| self.failed("block containers from the control ports", error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bridge_of_two_families_is_a_handful_of_elements() {
        let subnets = ["10.1.0.0/16", "fd00:1::/64"].map(|subnet| subnet.parse().unwrap()).to_vec();
        let open = BridgeRules { subnets, masquerade: true, ..BridgeRules::default() };
        assert_eq!(open.keys("br0").count(), 7);
        let closed = BridgeRules { internal: true, isolated: true, ..open };
        assert!(closed.keys("br0").all(|key| !matches!(key.set, Set::Within | Set::Masqueraded)));
    }
}
