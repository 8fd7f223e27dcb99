//! What may enter the cluster's networks from the network between the hosts. Rules for `4` are there for `6` too:
//!
//! ```text
//! chain spoofed   { ip daddr 247.112.0.0/14 iifname != "rswg*" iifname != "lo" drop          and for saddr
//!                   udp dport @data-port PLAIN ip saddr @trusted4 fib saddr . iif oif missing drop }
//! chain nodes     { WIREGUARD fib daddr type local dnat to : meta l4proto . th dport map @tunnel-port
//!                   iifname "rsvx*" ip daddr 169.254.0.0/16 dnat to meta l4proto . th dport map @api }
//! chain nodes-in  { ct status dnat ct original proto-dst @data-port snat to :61000-65535 }
//! chain tasks-in  { udp dport @data-port jump vxlan }
//! chain vxlan     { TUNNELLED iifname "rswg*" ip saddr 247.112.0.0/14 accept
//!                   TUNNELLED drop
//!                   PLAIN ip saddr != @plain4 drop }
//! ```
//!
//! PLAIN and TUNNELLED are our two VXLAN identifiers: other programs may use the same port with theirs.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use super::Filter;
use super::base::of;
use super::entry::{Key, Value};
use super::expression::Address::{Destination, Source};
use super::expression::Interface::In;
use super::expression::Is::{Equal, NotEqual};
use super::expression::Route::Local;
use super::expression::{Expressions, Family};
use super::set::Set;
use super::state::State;
use crate::error::NetworkError;
use crate::vxlan::{INNER, PLAIN_VNI, TUNNELLED_VNI};

/// The interfaces of VXLAN.
pub(super) const VXLAN: &str = "rsvx*";
/// Those of WireGuard.
pub(super) const WIREGUARD: &str = "rswg*";
/// The chain for packets to the data port.
pub(super) const CHAIN: &str = "vxlan";
/// The nodes' own addresses on the overlay.
pub(super) const NODES: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(169, 254, 0, 0), 16);
const VNI_MASK: u32 = 0xffff_ff00;
const SETS: [Set; 9] = [
    Set::DataPort,
    Set::TunnelPort,
    Set::Plain4,
    Set::Plain6,
    Set::Trusted4,
    Set::Trusted6,
    Set::Own4,
    Set::Own6,
    Set::Api,
];

/// What the packet filter has to know of the network between the hosts. The default is for a host outside any cluster.
#[derive(Debug, Clone, Default)]
pub struct UnderlayRules(pub(crate) State);

/// The ports on which this node hears from others.
#[derive(Debug, Clone, Default)]
pub(super) struct NodePorts {
    pub(super) data: Vec<u16>,
    pub(super) tunnel: Vec<u16>,
    pub(super) control: Vec<u16>,
}

impl Filter {
    pub(crate) fn set_underlay(&mut self, rules: UnderlayRules) -> Result<(), NetworkError> {
        if !rules.0.entries.is_empty() {
            self.ensure_overlay_chains()?;
        }
        let replaced = self.replace(self.state.keys(&SETS), rules.0);
        replaced.map_err(|error| self.failed("close the data port to other hosts", error))
    }

    /// As the table has them, so they are also known before a restarted agent has read anything else.
    pub(super) fn node_ports(&self) -> NodePorts {
        let port = |key: Key| {
            let bytes =
                if let Some(Value::Data(bytes)) = self.state.entries.get(&key) { bytes } else { &key.first };
            bytes.first_chunk().copied().map(u16::from_be_bytes)
        };
        let ports = |set: Set| self.state.keys(&[set]).into_iter().filter_map(port).collect();
        NodePorts { data: ports(Set::DataPort), tunnel: ports(Set::TunnelPort), control: ports(Set::Control) }
    }
}

pub(super) fn write(add: &mut impl FnMut(&'static str, Expressions)) {
    let rule = Expressions::default;
    for which in [Source, Destination] {
        add(
            "spoofed",
            rule()
                .address_within(which, INNER)
                .interface(In, NotEqual, WIREGUARD)
                .interface(In, NotEqual, "lo")
                .drop(),
        );
    }
    let to_node = rule().interface(In, Equal, VXLAN).address_within(Destination, NODES);
    add("nodes", to_node.port(None).look_up(Set::Api).translate(Family::Ipv4, false));

    add("tasks-in", rule().protocol(17).port_in(Set::DataPort).jump(CHAIN));
    let vxlan = |id: u32| rule().transport_word(12, VNI_MASK, id << 8);
    add(CHAIN, vxlan(TUNNELLED_VNI).interface(In, Equal, WIREGUARD).address_within(Source, INNER).accept());
    add(CHAIN, vxlan(TUNNELLED_VNI).drop());
    for family in Family::BOTH {
        add(
            CHAIN,
            vxlan(PLAIN_VNI)
                .address_in(Source, NotEqual, family, of(family, Set::Plain4, Set::Plain6))
                .drop(),
        );
        // Linux 6.1 looks up the way back only before it routes a packet.
        let plain = rule().protocol(17).port_in(Set::DataPort).transport_word(12, VNI_MASK, PLAIN_VNI << 8);
        let trusted = plain.address_in(Source, Equal, family, of(family, Set::Trusted4, Set::Trusted6));
        add("spoofed", trusted.leads_back(Source, false).drop());
        // A message of WireGuard begins with a type of 1 to 4, and one of VXLAN with the flag 8.
        let wireguard = rule().protocol(17).transport_word(8, 0xf8ff_ffff, 0);
        add("nodes", wireguard.destination(Equal, Local).redirect(family, Set::TunnelPort));
        // Its replies would otherwise belong to this node's own attempts at the closed port.
        add(
            "nodes-in",
            rule().protocol(17).was_translated().original_port_in(Set::DataPort).translate_source_port(
                family,
                61000,
                u16::MAX,
            ),
        );
    }
}
