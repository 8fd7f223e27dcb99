//! Floating addresses: which are valid, and which nodes may hold them. The agents of those nodes choose the holder.

use core::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use crate::{object::Node, spec::SpecError, state::State};

/// The most floating addresses of a cluster.
const MAX_ADDRESSES: usize = 8;
/// The most nodes that take part: each of them calls every other one twice a second.
const MAX_CANDIDATES: usize = 16;
/// The first generation of agents that can hold an address.
const AGENT_GENERATION: u32 = 7;

impl State {
    /// The addresses that one router holds.
    #[must_use]
    pub fn floating_addresses(&self) -> &[IpAddr] {
        self.cluster().map_or(&[], |cluster| &cluster.floating_addresses)
    }

    /// The nodes that may hold them. One that is down stays among them, so that an outage changes nobody's majority.
    pub fn floating_candidates(&self) -> impl Iterator<Item = &Arc<Node>> {
        // In a rehearsal, the addresses are in use by the real cluster.
        let is_unused = self.floating_addresses().is_empty() || crate::recovery::is_rehearsal(self);
        let limit = if is_unused { 0 } else { MAX_CANDIDATES };
        self.nodes()
            .filter(|node| node.description.agent_generation >= AGENT_GENERATION && self.is_router(&node.id))
            .take(limit)
    }
}

/// Refuses addresses that cannot move between hosts.
pub(crate) fn check(state: &State, addresses: &[IpAddr]) -> Result<(), SpecError> {
    let broken = |rule| Err(SpecError { field: "floating_address".into(), rule });
    if addresses.len() > MAX_ADDRESSES {
        return broken(format!("a cluster can have at most {MAX_ADDRESSES}"));
    }
    for &address in addresses {
        let is_at = |text: &str| text.parse().is_ok_and(|socket: SocketAddr| socket.ip() == address);
        let has_it = |node: &&Arc<Node>| {
            is_at(&node.description.address) || node.description.data_address.parse() == Ok(address)
        };
        let node = state.nodes().find(has_it).map(|node| format!("node {}", node.name));
        let controller = state.controllers().find(|controller| is_at(&controller.address));
        if let Some(owner) = node.or(controller.map(|controller| format!("controller {}", controller.name))) {
            return broken(format!("{address} belongs to {owner}; choose an address that no host has"));
        }
        if !is_unicast(address) {
            return broken(format!("{address} is a loopback, link-local, multicast or reserved address"));
        }
    }
    Ok(())
}

fn is_unicast(address: IpAddr) -> bool {
    let is_special = match address {
        IpAddr::V4(address) => address.is_link_local() || matches!(address.octets(), [0 | 240.., ..]),
        IpAddr::V6(address) => address.is_unicast_link_local() || address.to_ipv4().is_some(),
    };
    !(is_special || address.is_loopback() || address.is_multicast())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_few_unicast_addresses_can_float() {
        let accepts = |text: &str, count| check(&State::new(), &vec![text.parse().unwrap(); count]).is_ok();
        assert!(accepts("192.0.2.9", 1) && accepts("2001:db8::9", 8) && !accepts("192.0.2.9", 9));
        let special =
            "0.0.0.0 127.0.0.2 169.254.1.1 224.0.0.1 255.255.255.255 :: ::1 fe80::1 ff02::1 ::ffff:1.2.3.4";
        for address in special.split(' ') {
            assert!(!accepts(address, 1), "{address}");
        }
    }
}
