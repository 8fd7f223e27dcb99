//! Published ports as elements: one for a port with one target, one for a whole row of ports that have the same
//! numbers in the container, and a chain that takes turns for a port with several targets.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::base::of;
use super::entry::{Key, Value, octets, port, target};
use super::expression::Family;
use super::set::Set;
use super::state::State;
use super::turns::Kind;
use crate::port::HostPorts;
use crate::relay::Targets;

/// The sets that published ports are in.
pub(super) const SETS: [Set; 9] = [
    Set::Addressed4,
    Set::Addressed6,
    Set::Ports4,
    Set::Ports6,
    Set::Ranges4,
    Set::Ranges6,
    Set::Balanced,
    Set::BalancedAddressed4,
    Set::BalancedAddressed6,
];

impl State {
    /// Adds to `wanted` what leads these ports to their targets.
    ///
    /// # Errors
    /// There are too many ports with several targets.
    pub(super) fn publish(&self, wanted: &mut State, ports: HostPorts, targets: &Targets) -> io::Result<()> {
        let serves = |(address, _): &&(IpAddr, u16)| ports.serves(*address);
        let targets: BTreeSet<_> = targets.iter().filter(serves).copied().collect();
        let of_family = |family| targets.iter().filter(move |(address, _)| Family::of(*address) == family);
        let takes_turns = Family::BOTH.into_iter().any(|family| of_family(family).count() > 1);
        let has_same_numbers = targets.iter().all(|(_, target)| *target == ports.first);
        if ports.count > 1 && !takes_turns && has_same_numbers {
            wanted.entries.extend(targets.iter().map(|(address, _)| range(ports, *address)));
            return Ok(());
        }
        // An address that stands for all of a family needs no element with an address.
        let host = ports.address.filter(|address| !address.is_unspecified());
        for offset in 0..ports.count {
            let key = port(host, ports.protocol, ports.first + offset);
            let at = |(address, port): &(IpAddr, u16)| (*address, port + offset);
            if takes_turns {
                let set = match host {
                    None => Set::Balanced,
                    Some(IpAddr::V4(_)) => Set::BalancedAddressed4,
                    Some(IpAddr::V6(_)) => Set::BalancedAddressed6,
                };
                let targets = targets.iter().map(at).collect();
                self.take_turns(wanted, Key::new(set, key), Kind::Ports, &targets)?;
                continue;
            }
            for (address, port) in targets.iter().map(at) {
                let family = Family::of(address);
                let set = match host {
                    None => of(family, Set::Ports4, Set::Ports6),
                    Some(_) => of(family, Set::Addressed4, Set::Addressed6),
                };
                wanted.entries.insert(Key::new(set, key.clone()), Value::Data(target(address, port)));
            }
        }
        Ok(())
    }
}

/// The one element of a row of ports.
fn range(ports: HostPorts, target: IpAddr) -> (Key, Value) {
    let (set, lowest, highest): (_, IpAddr, IpAddr) = match target {
        IpAddr::V4(_) => (Set::Ranges4, Ipv4Addr::UNSPECIFIED.into(), Ipv4Addr::BROADCAST.into()),
        IpAddr::V6(_) => (Set::Ranges6, Ipv6Addr::UNSPECIFIED.into(), Ipv6Addr::from(u128::MAX).into()),
    };
    let host = ports.address.filter(|address| !address.is_unspecified());
    let end = |address, number| port(Some(host.unwrap_or(address)), ports.protocol, number);
    let key = Key::range(set, end(lowest, ports.first), end(highest, ports.last()));
    (key, Value::Data(octets(target)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::port::Protocol;

    fn entries(address: Option<&str>, first: u16, count: u16, targets: &[(&str, u16)]) -> State {
        let ports = HostPorts {
            protocol: Protocol::Tcp,
            address: address.map(|address| address.parse().unwrap()),
            first,
            count,
        };
        let targets = targets.iter().map(|(address, port)| (address.parse().unwrap(), *port)).collect();
        let mut wanted = State::default();
        State::default().publish(&mut wanted, ports, &targets).unwrap();
        wanted
    }

    #[test]
    fn ten_thousand_ports_are_an_element_for_each_family() {
        let state = entries(None, 20_000, 10_000, &[("10.0.0.2", 20_000), ("fd00::2", 20_000)]);
        assert_eq!((state.entries.len(), state.turns.len()), (2, 0));
    }

    #[test]
    fn ports_with_other_numbers_are_an_element_each() {
        let state = entries(None, 8000, 3, &[("10.0.0.2", 80)]);
        let last = Key::new(Set::Ports4, port(None, Protocol::Tcp, 8002));
        assert_eq!(state.entries.get(&last), Some(&Value::Data(vec![10, 0, 0, 2, 0, 82, 0, 0])));
        assert_eq!(state.entries.len(), 3);
    }

    #[test]
    fn an_address_serves_its_own_family_only() {
        let both = [("10.0.0.2", 80), ("fd00::2", 80)];
        assert_eq!(entries(Some("127.0.0.1"), 80, 1, &both).keys(&[Set::Addressed4]).len(), 1);
        assert_eq!(
            entries(Some("::"), 80, 1, &both).keys(&SETS),
            entries(Some("::"), 80, 1, &both[1..]).keys(&SETS)
        );
        assert_eq!(entries(None, 80, 1, &both).entries.len(), 2);
    }

    #[test]
    fn several_targets_take_turns() {
        let state = entries(None, 80, 1, &[("10.0.0.2", 80), ("10.0.0.3", 80), ("fd00::2", 80)]);
        assert_eq!((state.entries.len(), state.turns.len()), (4, 1));
    }
}
