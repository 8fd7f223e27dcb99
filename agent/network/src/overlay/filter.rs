//! Fills the sets of the packet filter that say which hosts may send overlay traffic to this one.

use std::net::{IpAddr, SocketAddr};

use super::{Encryption, OverlaySet, Route, own_addresses};
use crate::nft::base::of;
use crate::nft::entry::{self, Key, Value, octets};
use crate::nft::expression::Family;
use crate::nft::set::Set;
use crate::nft::state::State;
use crate::nft::underlay::UnderlayRules;
use crate::port::Protocol;
use crate::vxlan::{PLAIN, TUNNELLED};

impl UnderlayRules {
    /// For a node whose agent listens on `api`.
    pub fn new(wanted: &OverlaySet, api: SocketAddr) -> Self {
        let underlay = &wanted.underlay;
        let mut state = State::default();
        if underlay.nodes.is_empty() {
            return Self(state);
        }
        let mut add = |set: Set, key: Vec<u8>, value: Option<Vec<u8>>| {
            state.entries.insert(Key::new(set, key), value.map_or(Value::Nothing, Value::Data));
        };
        add(Set::DataPort, underlay.port.to_be_bytes().into(), None);
        if wanted.needs_wireguard() {
            add(
                Set::TunnelPort,
                entry::port(None, Protocol::Udp, underlay.port),
                Some(underlay.tunnel_port().to_be_bytes().into()),
            );
        }
        if let IpAddr::V4(address) = api.ip()
            && !address.is_unspecified()
            && !address.is_loopback()
        {
            add(Set::Api, entry::port(None, Protocol::Tcp, api.port()), Some(octets(api.ip())));
        }
        for address in own_addresses(underlay.own) {
            for interface in [PLAIN, TUNNELLED] {
                add(
                    of(Family::of(address), Set::Own4, Set::Own6),
                    entry::interface(interface),
                    Some(octets(address)),
                );
            }
        }
        for (_, node) in
            underlay.peers().filter(|(number, node)| underlay.routes(*number, node).contains(&Route::Plain))
        {
            let is_trusted = underlay.encryption == Encryption::On && underlay.is_trusted(node);
            for address in std::iter::once(node.address).chain(node.public_address.filter(|_| !is_trusted)) {
                add(of(Family::of(address), Set::Plain4, Set::Plain6), octets(address), None);
            }
            if is_trusted {
                add(of(Family::of(node.address), Set::Trusted4, Set::Trusted6), octets(node.address), None);
            }
        }
        Self(state)
    }
}
