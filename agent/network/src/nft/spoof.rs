//! What containers may send as. Most have no rights over their network and cannot send anything that the kernel does not
//! make for them; those that do, privileged ones above all, are watched by a table for bridges:
//!
//! ```text
//! chain guard { iifname != @watched accept
//!                 iifname . ether saddr != @senders drop
//!                 ether type arp  iifname . arp saddr ether != @senders drop
//!                 ether type arp  iifname . arp saddr ip != @sources4 drop
//!                 ether type ip   iifname . ip saddr != @sources4 drop
//!                 ether type ip6  icmpv6 type nd-router-advert drop
//!                 ether type ip6  icmpv6 type nd-redirect drop
//!                 ether type ip6  icmpv6 type nd-neighbor-advert iifname . icmpv6 taddr != @sources6 drop
//!                 ether type ip6  iifname . ip6 saddr != @sources6 drop
//!                 ether type != arp ether type != ip ether type != ip6 drop }
//! ```

use std::{collections::BTreeMap, net::IpAddr, net::Ipv6Addr};

use super::{
    Change, Filter,
    base::NEVER_EMPTY,
    batch::{Batch, Hook, Sees},
    entry::{Key, Value, interface, octets},
    expression::{Expressions, Header, Interface::In, Is},
    set::Set,
    state::State,
};
use crate::error::NetworkError;

/// Who a container is on one interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sender {
    /// Its hardware address.
    pub mac: [u8; 6],
    /// Its addresses.
    pub addresses: Vec<IpAddr>,
}

const IPV4: u16 = 0x0800;
const ARP: u16 = 0x0806;
const IPV6: u16 = 0x86dd;
const ROUTER_ADVERTISEMENT: u8 = 134;
const NEIGHBOUR_ADVERTISEMENT: u8 = 136;
const REDIRECT: u8 = 137;

const SETS: [Set; 4] = [Set::Watched, Set::Senders, Set::Sources4, Set::Sources6];

/// Makes the table, its sets and its chain.
pub(super) fn write(batch: &mut Batch) {
    batch.add_table();
    Set::write_all(batch, Sees::Bridge);
    batch.add_chain(NEVER_EMPTY, Some(Hook { kind: "filter", number: 0, priority: -300 }));
    batch.flush_chain(NEVER_EMPTY);
    let rule = Expressions::default;
    let of = |kind| rule().ethernet(Is::Equal, kind);
    let rules = [
        rule().interface_in(In, Is::NotEqual, Set::Watched).accept(),
        rule().sent_otherwise(Header::Link, 6, 6, Set::Senders).drop(),
        of(ARP).sent_otherwise(Header::Network, 8, 6, Set::Senders).drop(),
        of(ARP).sent_otherwise(Header::Network, 14, 4, Set::Sources4).drop(),
        of(IPV4).sent_otherwise(Header::Network, 12, 4, Set::Sources4).drop(),
        of(IPV6).icmpv6(ROUTER_ADVERTISEMENT).drop(),
        of(IPV6).icmpv6(REDIRECT).drop(),
        of(IPV6)
            .icmpv6(NEIGHBOUR_ADVERTISEMENT)
            .sent_otherwise(Header::Transport, 8, 16, Set::Sources6)
            .drop(),
        of(IPV6).sent_otherwise(Header::Network, 8, 16, Set::Sources6).drop(),
        rule().ethernet(Is::NotEqual, ARP).ethernet(Is::NotEqual, IPV4).ethernet(Is::NotEqual, IPV6).drop(),
    ];
    for rule in rules {
        batch.add_rule(NEVER_EMPTY, &rule, None);
    }
}

impl Sender {
    fn keys(&self, name: &str) -> impl Iterator<Item = Key> {
        let name = interface(name);
        let with = |set, value: &[u8]| Key::new(set, [&name[..], value].concat());
        let [a, b, c, d, e, f] = self.mac;
        let mut keys =
            vec![Key::new(Set::Watched, name.clone()), with(Set::Senders, &[a, b, c, d, e, f, 0, 0])];
        for address in &self.addresses {
            let set = if address.is_ipv4() { Set::Sources4 } else { Set::Sources6 };
            keys.push(with(set, &octets(*address)));
        }
        // Its link-local address as the kernel makes it, and none while it asks whether an address is free.
        let local = [0xfe, 0x80, 0, 0, 0, 0, 0, 0, a ^ 2, b, c, 0xff, 0xfe, d, e, f];
        keys.extend([&local, &Ipv6Addr::UNSPECIFIED.octets()].map(|address| with(Set::Sources6, address)));
        keys.into_iter()
    }
}

impl Filter {
    /// The table for bridges; `None` when it is neither there nor to be made.
    pub(crate) fn open_watch(bridge: &str, make: bool) -> Result<Option<Self>, NetworkError> {
        let mut filter = Self::found(bridge, Sees::Bridge)?;
        if !make && filter.state == State::default() {
            // An agent that was killed may have left it empty. A kernel that refuses has none.
            let _ = filter.remove();
            return Ok(None);
        }
        filter
            .commit(&Change::default(), true)
            .map_err(|error| filter.failed("write the rules for bridges", error))?;
        Ok(Some(filter))
    }

    /// Watches exactly these containers, by the host ends of their interfaces.
    pub(crate) fn set_senders(&mut self, senders: &BTreeMap<String, Sender>) -> Result<(), NetworkError> {
        let keys = senders.iter().flat_map(|(name, sender)| sender.keys(name));
        let wanted = State { entries: keys.map(|key| (key, Value::Nothing)).collect(), ..State::default() };
        let replaced = self.replace(self.state.keys(&SETS), wanted);
        replaced.map_err(|error| self.failed("update the anti-spoofing rules", error))
    }
}
